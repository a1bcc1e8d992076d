"""Runs a loop in only one worker of one replica, with gavel's Python client. Copy this file to gunicorn.conf.py."""

import logging
import threading
from typing import Any

from gavel import Gavel, Leadership


def work(leadership: Leadership) -> None:
    from app import send_reminders  # type: ignore[import]
    while not leadership.wait(1):  # True: stop now
        try:
            send_reminders(leadership.require())
        except Exception:
            logging.exception("sending reminders failed")


def post_worker_init(worker: Any) -> None:
    worker.gavel = Gavel()
    worker.gavel_thread = threading.Thread(target=worker.gavel.run, args=(work,), daemon=True)
    worker.gavel_thread.start()


def worker_exit(server: Any, worker: Any) -> None:
    """Lets the work finish its round."""
    if hasattr(worker, "gavel_thread"):
        worker.gavel.close()
        worker.gavel_thread.join(25)
