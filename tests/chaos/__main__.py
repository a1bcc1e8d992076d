"""The harness behind run.sh, which describes the options: python -m chaos --store STORE ..."""

import argparse
import dataclasses
import json
import os
import random
import shutil
import signal
import sys
import tempfile
import threading
import traceback

from chaos import pair, private, report
from chaos.jobs import Jobs
from chaos.lasting import LastingRounds
from chaos.lasting_faults import LASTING, TTL_S
from chaos.lock_rounds import LockRounds
from chaos.pods import Pod
from chaos.schedule import Rounds
from chaos.settings import PODS, draw
from chaos.strain import Strain
from chaos.testbeds import POOL_MODES, TESTBEDS, OnePostgres, ThreeZones
from chaos.history import History
from clients.fences import read_guard
from kit.builds import NEW, OLD
from kit.clock import MS, S, boottime_ns, wait_until
from kit.latency import Latency
from kit.redis_server import Redis
from kit.resp import Resp
from kit.sidecar import GAVELCTL
from kit.violation import ONLY_SLOW, SECOND_TRY

ROUND_S = 6
CHECK_S = 30  # interval for checking the history during the run
ROUNDS_MIN = 2
LOCK_ROUNDS_MAX = 7  # of a short run that proves nothing about locks
COMMIT_ROUNDS_MAX = 20  # of a short run in which only the sidecar whose renewals read has led
STRAIN_EVERY = 20  # rounds
LONG_PAUSES_FROM_S = 120  # a shorter run pauses a machine only briefly


def parse_arguments(words):
    parser = argparse.ArgumentParser(prog="sh tests/chaos/run.sh")
    parser.add_argument("--store", choices=sorted(TESTBEDS), required=True)
    parser.add_argument("--no-standby", action="store_true", help="PostgreSQL is a single server")
    parser.add_argument("--pgbouncer", choices=POOL_MODES, help="PostgreSQL is behind PgBouncer in this mode")
    parser.add_argument("--two-pods", action="store_true")
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--seconds", type=float, default=60.0)
    length.add_argument("--hours", type=float)
    parser.add_argument("--seed", default=None)
    parser.add_argument("--renew", type=float, default=300.0, metavar="SECONDS")
    parser.add_argument("--out", default=None)
    parser.add_argument("--mode", choices=("correctness", "efficiency"), default="correctness")
    rounds = parser.add_mutually_exclusive_group()
    rounds.add_argument("--locks", action="store_true")
    rounds.add_argument("--lasting", action="store_true")
    parser.add_argument("--old", action="store_true")
    options = parser.parse_args(words)
    if options.old and not os.path.exists(OLD.gavel):
        parser.error(f"--old needs {OLD.gavel}: see GAVEL_OLD_BIN and tests/setup/build_old.sh")
    if options.no_standby and (options.store != "postgres" or options.lasting):
        parser.error("--no-standby is only for --store postgres, without --lasting")
    if options.pgbouncer and (options.store != "postgres" or options.lasting):
        parser.error("--pgbouncer is only for --store postgres, without --lasting")
    if options.two_pods and options.store != "pair":
        parser.error("--two-pods is only for --store pair")
    if options.lasting and options.store not in LASTING:
        parser.error(f"--lasting has no faults for {options.store}; use one of {', '.join(LASTING)}")
    if options.hours:
        options.seconds = options.hours * 3600
    if os.environ.get(SECOND_TRY) and options.out and not options.seed:
        with open(os.path.join(options.out, "report.json"), encoding="utf-8") as f:
            options.seed = json.load(f)["seed"]
        options.out = os.path.join(options.out, "again")
    # The report includes a random seed too, so that the run can be repeated.
    options.seed = options.seed or str(random.SystemRandom().randrange(10**9))
    options.out = os.path.abspath(options.out or tempfile.mkdtemp(prefix="gavel-chaos-"))
    os.makedirs(options.out, exist_ok=True)
    for name in os.listdir(options.out):
        if name.endswith(".log"):
            os.unlink(os.path.join(options.out, name))
    return options


class Resource:
    """The fenced resource: a separate Redis without faults, with the guard script for applications. The
    script is modified so that it appends each accepted write to a list."""

    def __init__(self, folder, history):
        self.history = history
        self.redis = Redis(folder)
        last = "redis.call('SET', KEYS[2], ARGV[2])"
        guard = read_guard("redis.lua")
        assert guard.count(last) == 1, "the guard's last line has changed"
        self.guard = guard.replace(last, "redis.call('RPUSH', KEYS[2], ARGV[1] .. ' ' .. ARGV[2])")
        # A read raises the fence too, or the last holder could still write after it.
        self.counter_scripts = {
            "read_counter": guard.replace(last, "do return redis.call('GET', KEYS[2]) or '0' end"),
            "write_counter": guard.replace(last, "redis.call('SET', KEYS[2], string.match(ARGV[2], '%d+')) "
                                                 "redis.call('RPUSH', KEYS[3], ARGV[1] .. ' ' .. ARGV[2])")}
        self._client = Resp(path=self.redis.unix_path, timeout=60)

    def record_writes(self):
        """Moves the accepted writes to the history, in order."""
        while True:
            accepted = self._client.call("LPOP", "accepted", 1000)
            now = boottime_ns()
            for entry in accepted or ():
                token, replica = entry.split()
                self.history.record("accepted", replica, int(token), now)
            counted = self._client.call("LPOP", "counted", 1000)
            for entry in counted or ():
                token, value, replica = entry.split()
                self.history.record("counted", replica, int(token), int(value), now)
            if not accepted and not counted:
                return

    def close(self):
        self._client.close()
        self.redis.close()


class Chaos:
    def __init__(self, options, skipped):
        self.options, self.skipped = options, skipped
        self.folder = tempfile.mkdtemp(prefix="gc-")
        os.chmod(self.folder, 0o755)
        self.history = History(os.path.join(options.out, "history.jsonl"))
        self.latency = Latency(min_ns=50 * MS)
        self.closing = [self.latency]
        self.pods = []
        self.settings = []
        self.failed = False
        self.ordinary = False

    def prepare(self):
        self.resource = self._add(Resource(self.folder + "/fence", self.history))
        testbed = OnePostgres if self.options.no_standby else TESTBEDS[self.options.store]
        if self.options.lasting and self.options.store == "redlock":
            testbed = ThreeZones
        self.testbed = self._add(testbed(self.folder, self.history, self.options.out))
        self.testbed.locks = self.options.locks
        self.testbed.long_pauses = self.options.seconds >= LONG_PAUSES_FROM_S
        if self.options.pgbouncer:
            self.testbed.pool_mode = self.options.pgbouncer
        setting = self._draw()
        for number in range(len(setting.ttls_ms)):
            spec = {"election": "a", "seed": self.options.seed, "attach": setting.attached[number],
                    "resource": self.resource.redis.unix_path, "guard": self.resource.guard}
            if self.options.locks:
                spec.update(self.resource.counter_scripts, lock_lease_s=0, gavelctl=GAVELCTL)
            build = OLD if self.options.old and number == 0 else NEW
            self.pods.append(self._add(Pod(self.testbed, number, setting.options(number), spec, build.gavel)))
        self.rounds = Rounds(self.testbed, self.pods, self.history, self.options.store, self.options.seed,
                             self.latency)
        self.locks = LockRounds(self.rounds) if self.options.locks else None
        self.lasting = LastingRounds(self.rounds) if self.options.lasting else None

    def _draw(self):
        last = self.settings[-1] if self.settings else None
        setting = draw(self.options.seed, len(self.settings), self.options.store, self.options.mode, last,
                       2 if self.options.two_pods else PODS)
        if self.options.lasting:
            ttl_ms = TTL_S * 1000  # with the defaults' proportions, which leave time for a comeback
            setting = dataclasses.replace(setting, ttls_ms=(ttl_ms,) * PODS, wait_ms=ttl_ms, valid_for_ms=ttl_ms // 5,
                                          margins_differ=False)
        self.settings.append(setting)
        self.testbed.ttl_ms, self.testbed.min_ttl_ms = setting.wait_ms, min(setting.ttls_ms)
        self.testbed.wait_replicas = setting.wait_replicas
        return setting

    def _renew(self):
        """Restarts all pods with the next setting."""
        for pod in self.pods:
            pod.app.kill()
            pod.sidecar.terminate()
        for pod in self.pods:
            pod.wait_clean_exit(self.history)
        setting = self._draw()
        self.history.record("setting", boottime_ns(), str(setting))
        for number, pod in enumerate(self.pods):
            pod.sidecar.options = setting.options(number)
            pod.spec["attach"] = setting.attached[number]
            pod.start_sidecar()
            pod.start_app()
        self.testbed.settle()

    def _add(self, item):
        self.closing.append(item)
        return item

    def _monitor(self):
        """Runs during the rounds."""
        try:
            self._monitor_rounds()
        except Exception:
            self.history.failures.append(f"the monitor thread failed: {traceback.format_exc()}")

    def _monitor_rounds(self):
        check_at = boottime_ns() + CHECK_S * S
        while not self.over.wait(0.05):
            self.resource.record_writes()
            if self._check_masters():
                continue  # the history doesn't have this excuse yet
            if boottime_ns() > check_at:
                if self.history.violations():
                    self.rounds.stopping.set()
                self._progress()
                check_at = boottime_ns() + CHECK_S * S

    def _check_masters(self) -> bool:
        """Returns whether there are two now."""
        return hasattr(self.testbed, "check_masters") and self.testbed.check_masters()

    def _progress(self):
        print(f"  {(boottime_ns() - self.began) / S:.0f} s: {len(self.history.faults)} faults, "
              f"{self.history.checker.numbers()}", flush=True)

    def _strain(self, after_faults: bool) -> None:
        """Its limits are made for the requests of elections alone, and a session of locks lingers for a minute."""
        if not self.locks and not self.lasting:
            Strain(self.rounds, self.settings[-1]).run(after_faults)

    def _needs_round(self, number: int) -> bool:
        """If the host was too slow in all rounds, or the table of locks was lost at once, one more may succeed."""
        if self.testbed.commits_unseen and number < COMMIT_ROUNDS_MAX:
            return True
        if self.lasting:
            return number < len(self.lasting.faults)
        if self.locks and number < LOCK_ROUNDS_MAX:
            return number < ROUNDS_MIN or bool(report.lock_gaps(self.locks.numbers(), len(self.history.faults)))
        return number < ROUNDS_MIN and not self.rounds.healed_s

    def run(self):
        self.prepare()
        self.rounds.wait_first()
        if isinstance(self.testbed, pair.Pair):
            self.rounds.jobs = self._add(Jobs(self.pods, self.history))
        self.began = boottime_ns()
        self.history.record("run", self.options.store, self.options.seed, str(self.settings[0]))
        self.over = threading.Event()
        monitor = threading.Thread(target=self._monitor, daemon=True)
        monitor.start()
        self._strain(after_faults=False)
        end = boottime_ns() + int(self.options.seconds * S)
        renew_at = boottime_ns() + int(self.options.renew * S)
        number = 0
        while (boottime_ns() < end or self._needs_round(number)) and not self.rounds.stopping.is_set():
            length = min(ROUND_S, max(2, (end - boottime_ns()) / S - 1))
            if not (self.lasting or self.locks or self.rounds).run_round(number, length):
                break
            number += 1
            self.testbed.look_for_commits()
            if number % STRAIN_EVERY == 0:
                self._strain(after_faults=True)
            if renew_at < boottime_ns() < end:
                self._renew()
                renew_at = boottime_ns() + int(self.options.renew * S)
        if self.rounds.jobs:
            self.rounds.jobs.close()
        for pod in self.pods:
            pod.app.kill()
        self.history.record("locks_rest")
        self.over.set()
        monitor.join(60)
        wait_until(lambda: not self._check_masters(), 60, "one master remains")
        self.resource.record_writes()
        return self.report()

    def report(self):
        found = report.collect(self.history, self.rounds, {
            "store": self.options.store, "seed": self.options.seed, "asked_s": self.options.seconds,
            "mode": self.options.mode, "locks": self.locks and self.locks.numbers(),
            "lasted_s": (boottime_ns() - self.began) / S, "began_ns": self.began,
            "settings": [str(s) for s in self.settings], "skipped": self.skipped, "old": self.options.old,
            "lasting": self.lasting and self.lasting.took_s, "pgbouncer": self.options.pgbouncer,
            "commits_unseen": self.testbed.commits_unseen, "two_pods": self.options.two_pods,
            "jobs": (jobs := self.rounds.jobs) and {"due": jobs.due_times, "runs": jobs.runs}})
        text = report.as_text(found, self.history)
        report.write(self.options.out, found, text, self.history, [p.name for p in self.pods])
        print(text)
        print(f"report.txt, report.json, timeline.svg and history.jsonl are in {self.options.out}")
        self.ordinary = report.is_ordinary(found)
        return report.status(found)

    def close(self):
        for item in reversed(self.closing):
            try:
                item.close()
            except AssertionError as e:
                print(f"while closing: {e}")
                self.failed = True
        self.history.close()
        shutil.rmtree(self.folder, ignore_errors=True)


def main():
    words = sys.argv[1:]
    options = parse_arguments(words)
    again = ["--store", options.store, "--seconds", str(options.seconds), "--seed", options.seed,
             "--out", options.out, "--mode", options.mode, "--renew", str(options.renew)]
    again += ["--locks"] * options.locks + ["--old"] * options.old + ["--lasting"] * options.lasting
    again += ["--no-standby"] * options.no_standby + ["--two-pods"] * options.two_pods
    if options.pgbouncer:
        again += ["--pgbouncer", options.pgbouncer]
    reason = private.enter(again)
    skipped = [] if reason is None else [
        f"separate networks and disks ({reason}); relays make the partitions, and no disk is filled"]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    chaos = Chaos(options, skipped)
    try:
        status = chaos.run()
    except Exception:
        traceback.print_exc()
        status = 2
    finally:
        chaos.close()
    if status and chaos.ordinary and not chaos.failed:
        print(ONLY_SLOW)
    sys.exit(status or (1 if chaos.failed else 0))


if __name__ == "__main__":
    main()
