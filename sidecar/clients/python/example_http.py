import json
import logging
from contextlib import closing
from http.client import HTTPConnection
from time import CLOCK_BOOTTIME, clock_gettime, sleep

def save(token: int) -> None:                  # your work: send the token with each write
    print("write with", token, flush=True)

while True:
    try:
        asked = clock_gettime(CLOCK_BOOTTIME)  # this clock also counts a suspend
        with closing(HTTPConnection("localhost:4040", timeout=1)) as sidecar:
            sidecar.request("GET", "/v1/leader")
            answer = json.load(sidecar.getresponse())
        if answer["leader"] and clock_gettime(CLOCK_BOOTTIME) - asked < answer["valid_for_ms"] / 1000:
            save(answer["token"])
    except Exception as error:                 # no answer means no
        logging.warning("skipping this round: %s", error)
    sleep(1)
