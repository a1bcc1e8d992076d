"""Tests the service from outside, with real sidecars and PostgreSQL: sh deploy/example/run.sh test"""

import json
import signal
import subprocess
import time
import unittest
from collections.abc import Callable

from demo import GAVEL, SERVICE, Demo, stop


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 90
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError("this did not happen within 90 s")
        time.sleep(0.3)


class TwoReplicas(unittest.TestCase):
    def setUp(self) -> None:
        self.demo = Demo()
        self.addCleanup(self.demo.close)
        self.demo.start()
        wait_until(lambda: self.count("charge"))

    def count(self, rows: str) -> int:
        return int(self.demo.sql(f"SELECT count(*) FROM {rows}"))

    def start(self, replica: str, *command: str) -> subprocess.Popen[bytes]:
        return self.demo.spawn(list(command), env=self.demo.environments[replica])

    def wait_for_a_slow_insert(self, table: str) -> None:
        self.demo.sql(f"""CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql
                              AS 'BEGIN PERFORM pg_sleep(4); RETURN NULL; END';
                          CREATE TRIGGER slow AFTER INSERT ON {table} EXECUTE FUNCTION slow();
                          TRUNCATE {table}""")
        wait_until(lambda: self.count("pg_stat_activity WHERE wait_event = 'PgSleep' AND query ILIKE 'INSERT%'"))

    def test_a_frozen_leader_is_replaced_and_charges_nothing_twice(self) -> None:
        (leader,) = [name for name in "ab" if self.start(name, GAVEL, "check").wait() == 0]
        token = self.demo.sql("SELECT max(token) FROM charge")
        service = self.demo.services[leader]
        self.wait_for_a_slow_insert("charge")
        service.send_signal(signal.SIGSTOP)  # in its transaction, so it holds the fence
        wait_until(lambda: self.count(f"charge WHERE token > {token}"))
        self.assertEqual(stop(service), 0)
        self.assertEqual(self.demo.sql("SELECT invoice FROM charge GROUP BY 1 HAVING count(*) > 1"), "")
        self.assertEqual(self.count(f"gavel_fence WHERE election = 'billing' AND fence_token > {token}"), 1)

    def test_only_one_of_two_simultaneous_refunds_is_made(self) -> None:
        refunds = [self.start(name, *SERVICE, "refund", "1") for name in "ab"]
        self.assertEqual(sorted(refund.wait() for refund in refunds), [0, 1])
        self.assertEqual(self.start("a", GAVEL, "lock", "-w", "2", "invoice-1", "--", "true").wait(), 0)
        self.assertEqual(self.start("a", *SERVICE, "refund", "1").wait(), 1)
        self.assertEqual(self.count("refund"), 1)

    def test_a_report_runs_once_outlasts_a_shutdown_and_can_be_made_up(self) -> None:
        self.wait_for_a_slow_insert("report")
        for service in self.demo.services.values():
            service.terminate()
        self.assertEqual([service.wait(30) for service in self.demo.services.values()], [0, 0])
        runs = json.loads(subprocess.check_output([GAVEL, "jobs", "--runs", "report", "--json"],
                                                  env=self.demo.environments["a"]))["runs"]
        self.assertEqual({run["state"] for run in runs}, {"succeeded"})
        self.assertEqual(len({run["due"] for run in runs}), len(runs))
        self.assertEqual(self.count(f"report WHERE due = '{runs[0]['due']}'"), 1)

        # Lose a due time. With a period of a second, that doesn't take two more minutes.
        now = int(time.time())
        for due, work in (now - 1, "false"), (now, "true"):
            self.start("b", GAVEL, "job", "report", "--once-per", "1s", "--due", str(due), "--", work).wait()
        lost = time.strftime("%FT%TZ", time.gmtime(now - 1))
        self.assertEqual([self.start("b", *SERVICE, "make-up", lost).wait() for _ in range(2)], [0, 1])
        self.assertEqual(self.count(f"report WHERE due = '{lost}'"), 1)


if __name__ == "__main__":
    unittest.main()
