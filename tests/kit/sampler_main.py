"""The Sampler's polling process: sampler_main TARGETS PAUSE_MS

TARGETS is JSON. Each target has at most one request in flight, and PAUSE_MS is the pause after each
reply. Prints a JSON line for each change, stall and violation, and a summary when stdin closes.
Stdin takes one order per line.
"""

import json
import math
import selectors
import sys

from kit.clock import MS, boottime_ns
from kit.history import Answer, History
from kit.poller import RETRY_NS, Target

STEP_NS = 2 * MS
STALL_NS = 20 * MS


def emit(**what):
    sys.stdout.write(json.dumps(what) + "\n")
    sys.stdout.flush()


class Poller:
    def __init__(self, specs, every_ns):
        self.targets = [Target(s) for s in specs]
        self.ephemeral = [target for target, spec in zip(self.targets, specs) if spec.get("ephemeral")]
        self.every_ns = every_ns
        self.replicas = {s["replica"]: [0, 0] for s in specs}  # [answers, leader answers]
        self.history = History()
        self.selector = selectors.DefaultSelector()
        self.reported = 0
        self.last_step = boottime_ns()

    def record(self, target, state, answer):
        self.history.add(answer)
        self.replicas[target.replica][0] += 1
        self.replicas[target.replica][1] += answer.leader
        what = (state, answer.token)
        if what != target.last:
            target.last = what
            emit(what="change", replica=target.replica, way=target.way, state=state,
                 token=answer.token, leader=answer.leader, send=answer.send,
                 receive=answer.receive, deadline=answer.deadline)
        while self.reported < len(self.history.findings):
            emit(what="violation", text=self.history.violations[self.reported])
            self.reported += 1

    def disconnect(self, target):
        now = boottime_ns()
        if target.socket is not None:
            self.selector.unregister(target.socket)
        target.close(now)
        self.record(target, "none", Answer(target.replica, now, now, False))

    def start(self, target):
        try:
            target.connect()
            self.selector.register(target.socket, selectors.EVENT_READ, target)
            target.ask()
        except OSError as error:
            self.disconnect(target)
            # The sidecar has ended, and the kernel may give its port to a sidecar of another test.
            if isinstance(error, ConnectionRefusedError) and target in self.ephemeral:
                target.retry_ns = math.inf

    def ask(self, target):
        try:
            target.ask()
        except OSError:
            self.disconnect(target)

    def read(self, target):
        try:
            parsed = target.read()
            if parsed is None:
                return
            state, answer, keep_alive = parsed
            now = answer.receive
            self.record(target, state, answer)
            if keep_alive and self.every_ns:
                target.due_ns = now + self.every_ns
            elif keep_alive:
                target.ask()
            else:
                self.selector.unregister(target.socket)
                target.close(now - RETRY_NS)
        except BlockingIOError:
            return
        except OSError:
            self.disconnect(target)

    def step(self):
        now = boottime_ns()
        if now - self.last_step > STALL_NS:
            emit(what="stall", start=self.last_step, end=now)
        for target in self.targets:
            if target.socket is None and now >= target.retry_ns:
                self.start(target)
            elif target.socket is not None and 0 < target.due_ns <= now:
                self.ask(target)
        now = boottime_ns()
        # Sleep longer only while all targets pause. That is not a stall.
        self.last_step = max(now, min(t.due_ns if t.socket else 0 for t in self.targets) - STEP_NS)
        ready = self.selector.select((self.last_step + STEP_NS - now) / 1e9)
        if ready:
            # Waiting for a reply is not a stall.
            self.last_step = boottime_ns()
        for key, _ in ready:
            if key.fd != 0:
                self.read(key.data)
            elif not self.obey(sys.stdin.readline()):
                return False
        return True

    def obey(self, line):
        """Handles "stop REPLICA" and "resume REPLICA", see Sampler.readers()."""
        if not line:
            return False
        order, replica = line.split()
        if order == "stop":
            self.history.stop_readers(replica, boottime_ns())
        else:
            self.history.resume_readers(replica)
        emit(what="obeyed", line=line)
        return True

    def run(self):
        self.selector.register(sys.stdin, selectors.EVENT_READ, None)
        emit(what="started")
        while self.step():
            pass
        emit(what="summary", answers=self.history.answers, leaders=self.history.leader_answers,
             replicas=self.replicas, grants=len(self.history.grants),
             violations=self.history.violations)


if __name__ == "__main__":
    Poller(json.loads(sys.argv[1]), int(sys.argv[2]) * MS).run()
