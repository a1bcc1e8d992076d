"""Makes the README's picture of the status page, from three real sidecars. It needs Chromium. In tests/:

    GAVEL_BIN=../build/release /usr/bin/python3 -m deploy.screenshot ../deploy/status-page.png
    pngquant --force --ext .png 64 ../deploy/status-page.png    # a third of the size
"""

import base64
import sys
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

from bench.pods import Polling
from kit.browser import Browser
from kit.locker import Locker
from kit.redis_server import Redis
from kit.sidecar import GAVELCTL, Sidecar, run

WIDTH = 1000


def gavelctl(sidecar: Sidecar, *words: str) -> None:
    done = run(GAVELCTL, *words, env={"GAVEL_SOCKET": sidecar.socket_path}, timeout=90)
    assert done.returncode == 0, done.stderr


def take_picture(folder: str, stack: ExitStack) -> bytes:
    redis = stack.enter_context(closing(Redis(folder + "/redis")))

    def start(number: int) -> Sidecar:
        options = ("--address", f"http://10.0.0.{number}:8080", "--ask-timeout", "10s")
        sidecar = stack.enter_context(closing(Sidecar(folder, redis.url, f"app-{number}", ["billing"], options)))
        stack.enter_context(closing(Polling(sidecar)))
        return sidecar
    first = start(1)
    first.wait_leader(60)
    second, third = start(2), start(3)
    gavelctl(third, "job", "nightly-report", "--once-per", "1d", "--", "sleep", "2")
    gavelctl(first, "transfer", second.identity)
    stack.enter_context(closing(Locker(second.socket_path))).lock("invoice-42")
    stack.enter_context(closing(Locker(third.socket_path))).ask("invoice-42")

    browser = stack.enter_context(closing(Browser(folder)))
    browser.screen(WIDTH)
    browser.open(f"http://127.0.0.1:{second.http_port}/ui")
    for selector, text in (("#locks", third.identity), ("#members", third.identity), ("main", "nightly-report")):
        browser.wait_text(selector, text)
    height = browser.evaluate("Math.ceil(document.querySelector('main').getBoundingClientRect().bottom)") + 16
    clip = {"x": 0, "y": 0, "width": WIDTH, "height": height, "scale": 1}
    return base64.b64decode(browser.devtools("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)["data"])


if __name__ == "__main__":
    (target,) = sys.argv[1:]
    with tempfile.TemporaryDirectory(prefix="gv-") as scratch, ExitStack() as things:
        Path(target).write_bytes(take_picture(scratch, things))
