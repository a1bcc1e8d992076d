"""Reports the results of a run as text, JSON and a timeline."""

import collections
import json
import os
import statistics
from typing import Any

from chaos.checker import OF_ATTACHMENT
from chaos.timeline import draw
from kit.clock import S

REACH = 2 * S
NO_LEADER = ("unavailable", "nobody leads", "work stalled")  # the kinds of findings that a late host can cause
LOCK_GRANTS_MIN, COUNTER_MIN = 100, 20
HELD_SHARE_MIN = 0.1  # of the faults must begin while a lock is held
INTERFACES = ("socket", *OF_ATTACHMENT, "http", "page")


def command(store, seed, seconds, mode, locks=False, old=False, lasting=False, pgbouncer=None, two_pods=False):
    return (f"sh tests/chaos/run.sh --store {store} --seed {seed} --seconds {seconds:g} --mode {mode}"
            + " --locks" * locks + " --old" * old + " --lasting" * lasting + " --two-pods" * two_pods
            + (f" --pgbouncer {pgbouncer}" if pgbouncer else ""))


def collect(history, rounds, run):
    """The report as a dictionary. It includes `run`, the parameters of the run."""
    faults = collections.Counter(f[0] for f in history.faults)
    numbers = collections.Counter(history.checker.numbers())
    healed = sorted(rounds.healed_s)
    return {
        **run,
        "rounds": len(healed),
        "faults": sum(faults.values()),
        "faults_by_kind": dict(sorted(faults.items())),
        "faults_skipped": rounds.skipped,
        "faults_without_effect": rounds.without_effect,
        "answers": numbers["answers"],
        "answers_by_way": {i: numbers["answers by " + i] for i in INTERFACES},
        "leader_answers": numbers["leader answers"],
        "grants": numbers["grants"],
        "writes_accepted": numbers["writes accepted"],
        "writes_refused": numbers["writes refused"],
        "accepted_in_the_resource": history.checker.accepted,
        "healed_within_s": {"median": round(statistics.median(healed), 3),
                            "most": round(healed[-1], 3)} if healed else None,
        "healed_later_than_on_a_quiet_host": sum(h > rounds.bound_s() for h in healed),
        "healing_not_judged": rounds.undecided,
        "percent_with_leader": history.checker.percent_with_leader(),
        "two_masters": len(history.checker.excuses),
        "excused": history.checker.excused() if history.checker.excuses else 0,
        "host_late_ms": round(rounds.latency.worst_ns(0, 1 << 62) / 1e6, 1),
        "violations": [{"kind": v.kind, "at_s": round((v.at - run["began_ns"]) / S, 3),
                        "text": v.text} for v in history.violations()],
        "harness_failures": rounds.failures,
    }


def gaps(found):
    """The reasons why the run proves nothing, if any."""
    rounds, undecided = found["rounds"], found["healing_not_judged"]
    required = {"leader_answers": "nobody led",
                "writes_accepted": "no write was accepted", "faults": "there was no fault",
                "rounds": "no round showed whether a candidate leads again"}
    missing = [text for key, text in required.items() if not found[key]]
    if found["lasted_s"] < found["asked_s"] and not found["violations"]:
        missing.append(f"it ended after {found['lasted_s']:.0f} of {found['asked_s']:g} s")
    if found.get("jobs") and not found["jobs"]["runs"]:
        missing.append("no job ran")
    if found.get("commits_unseen"):
        missing.append("no renewal was seen to commit")
    if undecided > max(1, rounds // 4):
        missing.append(f"after {undecided} of {undecided + rounds} rounds the host was too slow to "
                       "tell whether a candidate leads again")
    return missing + (lock_gaps(found["locks"], found["faults"]) if found.get("locks") else [])


def lock_gaps(locks: dict[str, Any], faults: int) -> list[str]:
    return [text for text, lacking in (
        (f"locks were granted only {locks['grants']} times", locks["grants"] < LOCK_GRANTS_MIN),
        (f"the counter rose only to {locks['counter']}", locks["counter"] < COUNTER_MIN),
        (f"only {locks['faults_while_held']} faults met a held lock",
         locks["faults_while_held"] < faults * HELD_SHARE_MIN),
        ("no round showed whether the table of locks becomes empty", not locks["rounds"]),
        (f"{locks['not_judged']} times the host was too slow to tell whether locks work again",
         locks["not_judged"] > max(1, locks["rounds"] // 4))) if lacking]


def _lock_lines(locks: dict[str, Any]) -> list[str]:
    def listed(counts: dict[str, int]) -> str:
        return ", ".join(f"{key} {count:,}" for key, count in sorted(counts.items())) or "none"

    late = f"  {locks['not_judged']} times locks took too long, but the host was too slow for the leases"
    return [f"  {locks['grants']:,} grants of {locks['names']:,} named locks ({listed(locks['grants_by_way'])}); "
            f"{locks['faults_while_held']} faults met a held lock",
            f"  calls without a grant: {listed(locks['not_granted'])}; "
            f"{locks['busy_judged']} times busy was judged, before a round's first fault",
            f"  the guarded counter rose to {locks['counter']:,}, and refused {locks['counter_refused']} late writes",
            f"  waiters were served within {locks['served_within_s']} s after a round, and the table became empty "
            f"{locks['rounds']} times",
            *([late] if locks["not_judged"] else [])]


def status(found):
    if found["violations"]:
        return 1
    return 2 if found["harness_failures"] or gaps(found) else 0


def is_ordinary(found: dict[str, Any]) -> bool:
    """Whether the run may be repeated if it failed. After a failure of the harness, the checks may be incomplete."""
    return not found["harness_failures"] and all(v["kind"] in NO_LEADER for v in found["violations"])


def as_text(found, history):
    lines = [f"chaos: store {found['store']}, seed {found['seed']}, {found['lasted_s']:.0f} s",
             *(f"  {text}" for text in found["settings"])]
    lines += [f"  SKIPPED: {text}" for text in found["skipped"]]
    lines.append(f"  {found['faults']} faults in {found['rounds']} rounds; not counted: "
                 f"{found['faults_without_effect']} without effect, "
                 f"{found['faults_skipped']} skipped because of another fault on the same target:")
    lines += [f"    {count:6} {kind}" for kind, count in found["faults_by_kind"].items()]
    by_interface = ", ".join(f"{interface} {count:,}" for interface, count in found["answers_by_way"].items())
    lines += [
        f"  {found['answers']:,} answers ({by_interface}), {found['leader_answers']:,} of them leader; "
        f"{found['grants']:,} grants",
        f"  {found['writes_accepted']:,} writes accepted, {found['writes_refused']:,} refused as "
        "stale"]
    if found.get("lasting") is not None:
        lines += [f"  with a {fault}, a steady leader, locks and jobs were seen within {seconds:.1f} s"
                  for fault, seconds in found["lasting"].items()]
    elif found["healed_within_s"]:
        lines.append("  a candidate led again within "
                     f"{found['healed_within_s']['median']} s (median), "
                     f"{found['healed_within_s']['most']} s (max) after a round; "
                     f"{found['healed_later_than_on_a_quiet_host']} times this took longer than on a "
                     "quiet host")
    if found["healing_not_judged"]:
        lines.append(f"  after {found['healing_not_judged']} rounds nobody led for a long time, but the "
                     "host was too slow for the leases")
    lines += [f"  with a {fault} there was a leader {percent:g} % of the time"
              for fault, percent in found["percent_with_leader"].items()]
    lines += _lock_lines(found["locks"]) if found.get("locks") else []
    if found.get("jobs"):
        lines.append(f"  {found['jobs']['runs']:,} runs of jobs for {found['jobs']['due']:,} due times")
    if found["two_masters"]:
        lines.append(f"  there were two masters {found['two_masters']} times, which gavel's promises "
                     f"exclude; {found['excused']} violations at these times are not counted")
    lines.append(f"  timers of the host were up to {found['host_late_ms']} ms late")
    lines.append(f"  violations: {len(found['violations'])}")
    for violation, entry in zip(history.violations(), found["violations"]):
        lines.append(f"\n{entry['kind']}, {entry['at_s']} s after the start: {entry['text']}")
        lines += ["    " + text for text in history.around(violation.at, REACH)]
    lines += [f"\nthe harness failed: {text}" for text in found["harness_failures"]]
    lines += [f"\nthis run proves nothing: {text}" for text in gaps(found)]
    if status(found):
        lines += ["", *(f"{v['kind']}: {v['text'].splitlines()[0]}" for v in found["violations"])]
        lines.append("To repeat: " + command(found["store"], found["seed"], found["asked_s"], found["mode"],
                                             bool(found.get("locks")), bool(found.get("old")),
                                             found.get("lasting") is not None, found.get("pgbouncer"),
                                             bool(found.get("two_pods"))))
    return "\n".join(lines)


def write(out, found, text, history, replicas):
    with open(os.path.join(out, "report.txt"), "w", encoding="utf-8") as f:
        f.write(text + "\n")
    with open(os.path.join(out, "report.json"), "w", encoding="utf-8") as f:
        json.dump(found, f, indent=1)
    began = found["began_ns"]
    heading = (f"{found['store']}, seed {found['seed']}: leaders (pale: answers still valid), "
               f"faults in red; {len(found['violations'])} violations")
    with open(os.path.join(out, "timeline.svg"), "w", encoding="utf-8") as f:
        f.write(draw(history, replicas, began, began + int(found["lasted_s"] * S), heading))
