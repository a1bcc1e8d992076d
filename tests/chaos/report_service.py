"""An application with a scheduled task, which stores a report: python -m chaos.report_service JSON

It calls the job over HTTP with the example's function, through `gavel job`, or with the Python client. Files in its
folder make the task fail or hang. With a second argument, the due time, this is the command under `gavel job`.
"""

import itertools
import json
import os
import subprocess
import sys
import threading
import time
from contextlib import closing, suppress
from functools import partial
from typing import Any

from kit.pg_wire import PgWire
from kit.readme import ROOT


class Broken(Exception):
    pass


def report(spec: dict[str, Any], due: int, token: int) -> None:
    """Without a guard or a unique index, so that the table shows each run."""
    with closing(PgWire(spec["database"], "app", "app")) as database:
        database.ask(f"INSERT INTO run (due, replica, token) VALUES ({due}, '{spec['replica']}', {token})")
        if os.path.exists(f"{spec['folder']}/{spec['replica']}.fails"):
            raise Broken
        if os.path.exists(f"{spec['folder']}/{spec['replica']}.hangs"):
            database.ask(f"UPDATE run SET pid = {os.getpid()} WHERE token = {token}")
            while database.ask("SELECT 1"):  # it ends with the database at the latest
                time.sleep(1)
        database.ask(f"UPDATE run SET finished = true WHERE token = {token}")


def call_job(spec: dict[str, Any], due: int) -> None:
    period = f"{spec['period_s']}s"
    with suppress(Broken):
        if spec["way"] == "http":
            from sidecar import run_once
            run_once("report", period, "30m", partial(report, spec, due))
        elif spec["way"] == "client":
            from gavel import Gavel
            Gavel().job("report", spec["period_s"], partial(report, spec, due))
        else:
            subprocess.run([spec["gavel"], "job", "report", "--once-per", period, "--",
                            sys.executable, "-m", spec["module"], json.dumps(spec), str(due)])


def schedule(spec: dict[str, Any]) -> None:
    sys.path += [f"{ROOT}/deploy/example", f"{ROOT}/sidecar/clients/python"]
    for due in itertools.count(int(time.time() / spec["period_s"]) + 1):
        left_s = due * spec["period_s"] - spec["early_s"] - time.time()
        if left_s > 0:
            time.sleep(left_s)
            threading.Thread(target=call_job, args=(spec, due)).start()


if __name__ == "__main__":
    if len(sys.argv) == 2:
        schedule(json.loads(sys.argv[1]))
    else:
        try:
            report(json.loads(sys.argv[1]), int(sys.argv[2]), int(os.environ["GAVEL_TOKEN"]))
        except Broken:
            sys.exit(1)
