"""Runs the guide to Compose as it is printed, on a private Docker engine. Logs stay in the engine's folder."""

import json
import re
import shutil
import textwrap
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import yaml

from deploy import containers
from deploy.compose_project import RESUME_S, Project
from deploy.stand_ins import stand_ins
from kit.clock import wait_until
from kit.docker import CURRENT, OLD, Engine
from kit.node import node_skip_reason
from kit.readme import INSTALL_PAGE, ROOT, block_with, text_of

pytestmark = pytest.mark.long

GUIDE = "deploy/docs/guides/compose.md"
OVER_HTTP, OVER_THE_SOCKET = f"{GUIDE}#over-http", f"{GUIDE}#with-a-client-library-or-gavelctl"
EXAMPLE = "deploy/example/README.md#under-compose"
DEMO = Path(ROOT, "docker/compose.yaml")
IMAGES = {name: service["image"] for name, service in yaml.safe_load(DEMO.read_text())["services"].items()}
BUILD_S = 2400
# It needs 12 s to end, which is more than Docker allows by default.
SLOW_WORKER = """#!/bin/sh
left=1000
trap 'left=12' TERM
while [ $((left -= 1)) -ge 0 ]; do echo "write with $GAVEL_TOKEN"; sleep 1; done
echo finished
"""


def printed(words: str, page: str = GUIDE) -> str:
    """The only indented block that contains these words."""
    (block,) = [block for block in re.findall(r"\n\n((?:    .*\n)+)", text_of(page)) if words in block]
    return textwrap.dedent(block)


@contextmanager
def new_engine(home: Path, release: str = CURRENT, remap_users: bool = False) -> Iterator[Engine]:
    try:
        with closing(Engine(home, release, remap_users)) as started:
            yield started
    finally:
        shutil.rmtree(home / "lib", ignore_errors=True)


@pytest.fixture(scope="module")
def engine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Engine]:
    if reason := node_skip_reason("Docker") or containers.skip_reason():
        pytest.skip(reason)
    with new_engine(tmp_path_factory.mktemp("docker")) as started, stand_ins(started):
        yield started


@pytest.fixture(scope="module", autouse=True)
def first_start(engine: Engine) -> str:
    """The output of the page's first command, which leaves the images for all tests."""
    with closing(Project(engine, DEMO)) as demo:
        began = time.time()
        output = engine.sh(printed("docker/compose.yaml up"), timeout=BUILD_S)
        print(f"\nthe first start took {demo.worker().time - began:.0f} s")
    return output


@pytest.fixture
def demo(engine: Engine) -> Iterator[Project]:
    with closing(Project(engine, DEMO)) as project:
        engine.sh(printed("docker/compose.yaml up"))
        yield project


def write_application(folder: Path, program: str, more: str = "") -> None:
    """The reader's program and Dockerfile. The demonstration's image has Python, and another user than the sidecar."""
    (folder / "worker").write_text(program)
    (folder / "worker").chmod(0o755)
    shutil.copy(f"{ROOT}/sidecar/clients/python/gavel.py", folder)
    (folder / "Dockerfile").write_text(
        f'FROM {IMAGES["app-1"]}\nCOPY worker gavel.py /\nENTRYPOINT ["python3", "worker"]\n{more}')


def two_pairs(engine: Engine, folder: Path, snippet: str) -> closing[Project]:
    """Builds the application, and adds the second replica as the guide says."""
    engine.sh("docker build -t billing:1 .", folder)
    copy = snippet
    for old, new in re.findall(r"`(\S+)` to `(\S+)`", text_of(OVER_HTTP)):
        copy = copy.replace(old, new)
    first, second = yaml.safe_load(snippet), yaml.safe_load(copy)
    (folder / "compose.yaml").write_text(yaml.safe_dump({key: first[key] | second[key] for key in first}))
    return closing(Project(engine, folder / "compose.yaml"))


def take_over(project: Project, command: str, undo: str = "") -> None:
    """Runs a command of Compose on the leader, in place of replica 1."""
    old, began = project.worker(), time.time()
    if command.startswith("pause"):
        project.frozen_tokens.append(old.token)
    project.compose(command.replace("-1", f"-{old.replica}"))
    assert project.resumes(command, began, above=old.token).replica != old.replica
    if undo:
        project.compose(undo.replace("-1", f"-{old.replica}"))


def recover(project: Project, event: str, fault: Callable[[str], object]) -> None:
    """`fault` gets the leader's number. Nobody starts a container by hand afterwards."""
    old, began = project.worker(), time.time()
    fault(old.replica)
    project.resumes(event, began)
    project.wait_until_all_run()


def go_through_faults(project: Project, application: str) -> None:
    """With two replicas, each takeover also shows that the other one has recovered from the fault before it."""
    sidecars = [service for service in project.compose("ps --services").split() if service.startswith("gavel-")]
    recover(project, "the application crashes", lambda leader: project.crash(f"{application}-{leader}"))
    take_over(project, f"kill {application}-1", "up -d")
    recover(project, "all sidecars crash", lambda _: list(map(project.crash, sidecars)))
    take_over(project, "kill gavel-1", "up -d")
    take_over(project, f"pause {application}-1", f"unpause {application}-1")
    recover(project, "restart", lambda _: project.compose("restart"))
    for _ in range(3):
        recover(project, "the engine restarts", lambda _: project.engine.restart())
    take_over(project, f"stop {application}-1 gavel-1", "up -d")
    recover(project, "stop and up", lambda _: (project.compose("stop"), project.compose("up -d")))


def test_gavel_is_compiled_once(engine: Engine, first_start: str, tmp_path: Path) -> None:
    """The other ways to build find it in the cache."""
    output = first_start + engine.sh(printed("-t gavel:", INSTALL_PAGE))
    output += engine.sh(printed("--output", INSTALL_PAGE).splitlines()[0].replace("--output .", f"--output {tmp_path}"))
    assert output.count("Building gavel") == 1 and "dynamic-build" not in output
    assert engine.sh(f"{tmp_path}/gavel --version") == engine.sh(f"docker run --rm {IMAGES['gavel-1']} --version")


def test_a_reader_watches_a_takeover(engine: Engine, demo: Project) -> None:
    def shape(log: str) -> list[str]:
        return re.sub(r"\d+", "N", log).split()
    demo.worker()
    assert shape(engine.sh(printed("logs --tail"))) == shape(block_with("wrote", GUIDE))
    rows = re.findall(r"(?m)^\| [^|]+ \| `(.*?)` \|(?: `(.*)`)? \|$", text_of(GUIDE))
    assert len(rows) == 3
    for command, undo in rows:
        take_over(demo, command, undo)
    assert f"app-{demo.worker().replica}" in demo.compose("exec gavel-1 gavel status")
    assert "GavelNoLeader" in engine.sh("curl -sf localhost:9090/api/v1/rules")
    wait_until(lambda: engine.sh("curl -sf localhost:9090/api/v1/targets").count('"health":"up"') == 3, RESUME_S,
               "Prometheus scrapes each sidecar", poll=1)
    engine.sh(printed("docker/compose.yaml down"))
    assert not engine.sh("docker ps -aq; docker volume ls -q")


def test_the_demonstration_goes_through_faults(engine: Engine, demo: Project) -> None:
    def move_redis(_: str) -> None:
        demo.compose("stop redis")
        # This container takes the address that Redis had.
        other = engine.sh(f"docker run -d --network gavel-demo_default {IMAGES['redis']} sleep 300")
        demo.compose("start redis")
        engine.sh(f"docker rm -f {other}")
    go_through_faults(demo, "app")
    recover(demo, "Redis gets a new address", move_redis)
    take_over(demo, "pause app-1 gavel-1", "unpause app-1 gavel-1")
    demo.worker()


def test_the_demonstration_starts_on_an_old_engine_that_remaps_users(engine: Engine, tmp_path: Path) -> None:
    archive = tmp_path / "images.tar"
    with new_engine(tmp_path, OLD, remap_users=True) as old, closing(Project(old, DEMO)) as project:
        assert re.search(r"Server Version: 20\.10.*userns", old.sh("docker info"), re.DOTALL)
        engine.sh(f"docker save -o {archive} {' '.join(IMAGES.values())}")
        old.sh(f"docker load -i {archive}; rm {archive}")
        project.compose("up -d")
        take_over(project, "kill app-1 gavel-1")


def test_the_pair_over_http_goes_through_faults(engine: Engine, tmp_path: Path) -> None:
    loop = text_of("sidecar/clients/python/example_http.py")
    write_application(tmp_path, "import os\n" + loop.replace('"localhost:4040"', 'os.environ["GAVEL_HTTP"]'))
    with two_pairs(engine, tmp_path, block_with("services:", OVER_HTTP)) as pairs:
        def connects(host: str, port: int) -> bool:
            return pairs.compose(f"""exec billing-2 python3 -c 'import socket; socket.setdefaulttimeout(3)
print(socket.socket().connect_ex(("{host}", {port})))'""") == "0"
        pairs.compose("up -d")
        pairs.worker()
        assert connects("10.40.2.200", 4040) and connects("gavel-1", 4041)
        assert not connects("10.40.1.200", 4040) and not connects("gavel-1", 4040)
        go_through_faults(pairs, "billing")
        recover(pairs, "new sidecars", lambda _: pairs.compose("up -d --force-recreate --no-deps gavel-1 gavel-2"))


def test_the_example_service_charges_reports_and_refunds(engine: Engine) -> None:
    with closing(Project(engine, Path(ROOT, "deploy/example/compose.yaml"))) as example:
        assert "Building gavel" not in engine.sh(printed("example/compose.yaml up", EXAMPLE), timeout=BUILD_S)
        recover(example, "the engine restarts", lambda _: engine.restart())
        take_over(example, "stop billing-1 gavel-1", "up -d")
        wait_until(lambda: "wrote a report" in example.compose("logs"), 150, "the job runs", poll=2)
        each_once = "SELECT count(*) = count(DISTINCT invoice) FROM charge"
        assert example.compose(f"exec postgres psql -U postgres -Atc '{each_once}'") == "t"
        output = engine.sh(printed("refund", EXAMPLE))
        assert "charged invoice 1 " in output and "refunded invoice 1" in output


@pytest.fixture
def socket_snippet(tmp_path: Path) -> str:
    write_application(tmp_path, text_of("sidecar/clients/python/example.py"), printed("/usr/bin/gavelctl"))
    return block_with("services:", OVER_THE_SOCKET)


def test_the_pair_with_a_socket_goes_through_faults(engine: Engine, tmp_path: Path, socket_snippet: str) -> None:
    with two_pairs(engine, tmp_path, socket_snippet) as pairs:
        pairs.compose("up -d")
        work = pairs.worker()
        assert pairs.compose(f"exec billing-{work.replica} gavelctl check").startswith(f"leader {work.token} ")
        go_through_faults(pairs, "billing")


def test_a_bind_mount_must_be_writable(engine: Engine, tmp_path: Path, socket_snippet: str) -> None:
    with two_pairs(engine, tmp_path, socket_snippet.replace('"run-1:', '"./run-1:')) as pairs:
        engine.sh("install -d -o 65532 run-2", tmp_path)
        pairs.compose("up -d")
        assert pairs.worker().replica == "2"
        assert "user 65532 cannot write to /run/gavel" in pairs.compose("logs gavel-1")


def test_a_program_on_the_host_asks_a_sidecar_with_a_folder(engine: Engine) -> None:
    def token() -> int:
        answer = wait_until(lambda: engine.sh("curl -sf localhost:4040/v1/leader", check=False), RESUME_S,
                            "it leads", poll=1)
        return int(json.loads(answer)["token"])
    engine.sh(printed("docker run"))
    try:
        first = token()
        assert "<title>" in engine.sh("curl -sf localhost:4040/ui")
        engine.restart()
        assert token() > first
    finally:
        engine.sh(printed("docker rm"))


def test_one_container_lets_a_slow_worker_finish(engine: Engine, tmp_path: Path) -> None:
    write_application(tmp_path, SLOW_WORKER, printed("ENTRYPOINT"))
    (tmp_path / "compose.yaml").write_text(block_with("services:", f"{GUIDE}#one-container"))
    with closing(Project(engine, tmp_path / "compose.yaml")) as workers:
        workers.compose("up -d")
        old, began = workers.worker(), time.time()
        engine.sh(f"docker stop {tmp_path.name}-{old.container}")
        assert "finished" in workers.compose("logs worker")
        workers.resumes("stop", began, above=old.token)
        workers.compose("up -d")
        recover(workers, "the leader crashes", lambda leader: engine.crash(f"{tmp_path.name}-worker-{leader}"))
        recover(workers, "the engine restarts", lambda _: engine.restart())
