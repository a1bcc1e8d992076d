"""The time from exec to the first reply, and to leadership."""

import ctypes
import os
import select
import socket
import subprocess

from bench.figures import at_most, median, number, p99, ratios, spread
from bench.testbed import DYNAMIC, RoundTrips, clean_env, stop
from e2e.support.footprint import libraries_of
from kit.clock import boottime_ns
from kit.sidecar import GAVEL

EMPTY = ("#include <unistd.h>\n"
         "int main(void) { return write(1, \"\", 1) == 1 ? pause() : 1; }\n")


def build_empty_program(folder):
    source, binary = os.path.join(folder, "empty.c"), os.path.join(folder, "empty")
    with open(source, "w") as f:
        f.write(EMPTY)
    subprocess.run(["cc", "-O2", "-o", binary, source, "-Wl,--no-as-needed",
                    *(libraries_of(GAVEL) or ["-static-pie"])], check=True)
    return binary


def empty_ms(binary):
    """The time from exec to main()."""
    start = boottime_ns()
    with subprocess.Popen([binary], stdout=subprocess.PIPE) as process:
        process.stdout.read(1)
        elapsed = (boottime_ns() - start) / 1e6
        process.kill()
    return elapsed


class FolderWatch:
    """Waits for a file to be moved into a folder. It uses inotify, because polling would take CPU time
    from the process being measured."""

    MOVED_TO = 0x80

    def __init__(self, folder):
        self.libc = ctypes.CDLL(None, use_errno=True)
        self.fd = self.libc.inotify_init()
        assert self.fd >= 0
        assert self.libc.inotify_add_watch(self.fd, folder.encode(), self.MOVED_TO) >= 0

    def wait(self):
        assert select.select([self.fd], [], [], 20)[0], "no file appeared"
        os.read(self.fd, 4096)

    def close(self):
        os.close(self.fd)


class Starter:
    """Starts gavel and connects to its socket as soon as that exists. kit.sidecar would wait for the log."""

    def __init__(self, folder, store):
        self.path = folder + "/started/start.sock"
        os.mkdir(os.path.dirname(self.path))
        self.folder_watch = FolderWatch(os.path.dirname(self.path))
        self.arguments = ["run", "--store", store, "--identity", "start", "--socket",
                          self.path, "--http", "off", "--health", "off", "--election", "a",
                          "--drain", "none"]

    def times(self, gavel=GAVEL):
        """Starts and stops gavel once. Returns the ms until the first reply and until `leader`."""
        start = boottime_ns()
        process = subprocess.Popen([gavel, *self.arguments], stdin=subprocess.DEVNULL, env=clean_env(),
                                   stderr=subprocess.DEVNULL)
        try:
            self.folder_watch.wait()  # gavel moves the socket here once it listens
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
                connection.settimeout(20)
                connection.connect(self.path)
                connection.sendall(b"watch\n")
                line = connection.recv(4096)
                first = led = boottime_ns()
                while b"leader " not in line:
                    line = connection.recv(4096)
                    led = boottime_ns()
                    assert line, "gavel has ended"
            process.terminate()
            assert process.wait(20) == 0
        finally:
            stop(process)
        return (first - start) / 1e6, (led - start) / 1e6

    def close(self):
        self.folder_watch.close()


def start(testbed):
    binary = build_empty_program(testbed.folder)
    starter, trips = Starter(testbed.folder, testbed.redis.url), RoundTrips(testbed.redis)
    starter.times()  # leaves a clean mark for the next start
    empties, replies, leads, pings, dynamic = [], [], [], [], []
    for _ in range(testbed.rounds(100, 10)):
        empties.append(empty_ms(binary))
        pings.append(trips.measure_ms())
        first, led = starter.times()
        replies.append(first)
        leads.append(led)
        dynamic.append(starter.times(DYNAMIC)[0])
    trips.close()
    starter.close()
    empty = "an empty program that is linked the same way"
    if GAVEL != DYNAMIC:
        yield at_most("exec to the first answer, beside the dynamic build", spread(replies, "ms"),
                      spread(dynamic, "ms"), median(ratios(replies, dynamic)), 0.4)
    yield at_most("exec to the first answer", spread(replies, "ms"),
                  f"{spread(empties, 'ms')}, {empty}", median_difference(replies, empties), 5, "ms more")
    yield at_most("exec to leader on a clean record in Redis", spread(leads, "ms"),
                  f"{spread(pings, 'ms')}, a round trip, beyond the empty program",
                  median_difference(leads, [e + p for e, p in zip(empties, pings)]), 5, "ms more")
    yield at_most("exec to leader, p99", f"{number(p99(leads))} ms",
                  f"{number(p99(empties))} ms, {empty}", p99(leads) - p99(empties), 5, "ms more")


def median_difference(ours, theirs):
    """The median difference between successive measurements."""
    differences = sorted(a - b for a, b in zip(ours, theirs))
    return differences[len(differences) // 2]


GROUPS = [("start", start)]
