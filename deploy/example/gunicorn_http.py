"""Runs app.poll(), your loop over HTTP, in only one worker of each replica. Copy this file to gunicorn.conf.py."""

import contextlib
import fcntl
import threading
import time


def poll_in_one_worker() -> None:
    from app import poll  # type: ignore[import]
    with open("/dev/shm/shop.lock", "w") as lock:
        while True:
            with contextlib.suppress(BlockingIOError):  # another worker has the lock
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                poll()
            time.sleep(1)


def post_worker_init(worker: object) -> None:
    threading.Thread(target=poll_in_one_worker, daemon=True).start()
