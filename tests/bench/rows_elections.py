"""What 1, 10, 100 and 1,000 elections in one sidecar cost, and how fast it answers. rows_members.py has what
members add."""

import time

from bench.figures import at_most, median, number, ratios, split, without_goal
from bench.testbed import cpu_ns, output_lines
from e2e.support.footprint import status_field
from kit.clock import S, boottime_ns

COUNTS = (1, 10, 100, 1000)
TTL_S = 3
SLICE_S = 0.05


def scripts_called(redis):
    """The number of script calls since the server's start."""
    for line in redis.cli("INFO", "commandstats").splitlines():
        if line.startswith("cmdstat_evalsha:"):
            return int(line.split("calls=")[1].split(",")[0])
    return 0


def start_sidecar(testbed, count):
    names = [f"e{i}" for i in range(count)]
    sidecar = testbed.sidecar("--ttl", f"{TTL_S}s", "--namespace", f"n{count}",
                              "--mode", "efficiency", "--members", "off", elections=names)
    sidecar.wait_leader(60, f"e{count - 1}")
    time.sleep(TTL_S)  # until renewals are regular
    return sidecar


def measure(testbed, sidecar, seconds):
    """Returns CPU ms per second, scripts per second, and the number of scripts in the busiest time
    slice relative to the average."""
    start, cpu_before = boottime_ns(), cpu_ns(sidecar.pid)
    counts = [scripts_called(testbed.redis)]
    while boottime_ns() - start < seconds * S:
        time.sleep(SLICE_S)
        counts.append(scripts_called(testbed.redis))
    elapsed = (boottime_ns() - start) / S
    slices = [b - a for a, b in zip(counts, counts[1:])]
    rate = (counts[-1] - counts[0]) / elapsed
    average = rate * elapsed / len(slices)
    return ((cpu_ns(sidecar.pid) - cpu_before) / 1e6 / elapsed, rate,
            max(slices) / average if average else 0)


def elections(testbed):
    seconds = testbed.rounds(9, 3)
    costs, sidecars = {}, {}
    for count in COUNTS:
        sidecar = start_sidecar(testbed, count)
        costs[count] = (*measure(testbed, sidecar, seconds), status_field(sidecar.pid, "RssAnon"))
        sidecars[count] = sidecar
        # Needed again below. A frozen sidecar does not disturb the other measurements.
        sidecar.freeze()
    yield from cost_rows(costs)
    sidecars[1].thaw()
    sidecars[1].wait_leader(60, "e0")
    for count in COUNTS[1:]:
        sidecars[count].thaw()
        sidecars[count].wait_leader(60, "e0")
        yield check_row(testbed, sidecars, count)
        if count == COUNTS[-1]:
            sidecars[count].wait_leader(60, f"e{count - 1}")
            yield check_row(testbed, sidecars, count, last=True)
        sidecars[count].freeze()


def cost_rows(costs):
    for count, (cpu, rate, busiest, anonymous) in costs.items():
        yield without_goal(
            f"{count} elections in one sidecar",
            f"{number(cpu)} ms CPU/s, {number(rate)} scripts/s, {anonymous} KiB",
            f"the busiest {SLICE_S * 1000:.0f} ms have {number(busiest)} × an even share")
    few, many = COUNTS[1], COUNTS[-1]
    for what, index, unit in (("CPU", 0, "ms/s"), ("scripts", 1, "/s")):
        with_few, with_many = costs[few][index] / few, costs[many][index] / many
        yield at_most(f"{what} an election, {many} against {few}",
                      f"{number(with_many)} {unit}", f"{number(with_few)} {unit}",
                      with_many / with_few, 1.1)
    yield at_most(f"the busiest slice with {many} elections", f"{number(costs[many][2])} ×",
                  "renewals spread evenly", costs[many][2], 2)
    more = (costs[many][3] - costs[1][3]) / (many - 1)
    yield at_most("RssAnon of one more election", f"{number(more)} KiB", "", more, 2, "KiB")
    yield at_most("RssAnon with one election", f"{costs[1][3]} KiB", "", costs[1][3] / 1024, 3, "MiB")


def check_row(testbed, sidecars, count, last=False):
    request = f"check e{count - 1 if last else 0}\\n"
    with testbed.pinned(sidecars[1], sidecars[count]):
        times = split(output_lines("ask", "one", "line", testbed.rounds(60, 10), 500,
                                   sidecars[count].socket_path, request,
                                   sidecars[1].socket_path, "check e0\\n"))
    pairs = ratios(*([median(times[i][k:k + 450]) for k in range(0, len(times[i]), 450)]
                     for i in (0, 1)))
    return at_most(f"socket check p50, {count} elections" + (", the last name" if last else ""),
                   f"{number(median(times[0]) / 1000)} µs",
                   f"{number(median(times[1]) / 1000)} µs with one", median(pairs), 1.1)


GROUPS = [("many elections", elections)]
