import logging
from gavel import Gavel

def job(token):
    print("write with", token, flush=True)

def work(leadership):
    while not leadership.wait(1):        # True: stop now, because the lease ends soon
        try:
            job(leadership.require())    # ask before each effect
        except Exception:
            logging.exception("job failed; trying again")

try:
    Gavel().run(work)
except KeyboardInterrupt:                # Ctrl-C; run() has released leadership
    pass
