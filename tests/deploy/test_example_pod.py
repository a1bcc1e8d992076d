"""The Deployment of deploy/example. Under a real kubelet, it runs the image that prepare.sh has built from its
Dockerfile."""

import os
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from deploy import containers, strict
from deploy.examples import secret
from deploy.helm_release import PATIENCE_S, is_ready, load_gavel
from deploy.injection import sidecar_patch
from deploy.node_store import PASSWORD, NodeStore
from kit.clock import wait_until
from kit.cluster import Cluster, skip_reason
from kit.example_database import slow_down_charges, wait_for_the_next_charge
from kit.postgres_server import Postgres
from kit.readme import ROOT, text_of

POD = yaml.safe_load(text_of("deploy/example/deployment.yaml"))["spec"]["template"]["spec"]
NAMESPACE = "/api/v1/namespaces/default"
CHARGE_S = 20  # longer than a handover and --ask-timeout


def test_its_sidecar_is_the_patch_s_with_the_example_s_options() -> None:
    patch = sidecar_patch()["spec"]
    (ours,), (theirs,) = POD["initContainers"], patch["initContainers"]
    assert {key for key in ours | theirs if ours.get(key) != theirs.get(key)} == {"args", "securityContext"}
    assert POD["volumes"] == patch["volumes"]
    assert f'"--pg-schema gavel {" ".join(ours["args"][1:])}"' in text_of("deploy/example/demo.py")


@pytest.fixture
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if reason := skip_reason() or strict.skip_reason() or containers.skip_reason():
        pytest.skip(reason)
    request.getfixturevalue("own_network")
    folder = tmp_path_factory.mktemp("images")
    containers.podman("push", containers.images()[0].replace("gavel:", "gavel-example:"),
                      f"docker-archive:{folder}/billing.tar:{POD['containers'][0]['image']}")
    with closing(Cluster(str(tmp_path_factory.mktemp("cluster")))) as started:
        load_gavel(started, folder)
        started.load_archive((folder / "billing.tar").read_bytes())
        yield started


def wait_for_two_pods(cluster: Cluster, without: set[str]) -> set[str]:
    def settled() -> set[str]:
        pods = cluster.call("GET", NAMESPACE + "/pods")["items"]
        assert not [status for pod in pods for kind in ("containerStatuses", "initContainerStatuses")
                    for status in pod["status"].get(kind, []) if status["restartCount"]]
        names = {pod["metadata"]["name"] for pod in pods}
        return names if len(pods) == 2 and all(map(is_ready, pods)) and not names & without else set()
    return wait_until(settled, PATIENCE_S, f"two pods are ready; see {cluster.logs}", poll=1)


@pytest.mark.long
def test_it_charges_through_a_rollout_and_a_restart_of_its_database(cluster: Cluster, tmp_path: Path) -> None:
    with closing(NodeStore("postgres")) as store:
        postgres = store.server
        assert isinstance(postgres, Postgres)

        def sh(command: str) -> None:
            subprocess.run(command, shell=True, check=True, cwd=ROOT, stdout=subprocess.DEVNULL, env={
                "PATH": f"{strict.TOOLS}:{os.environ['PATH']}", "HOME": str(tmp_path), "STORE": postgres.url,
                "KUBECONFIG": cluster.kubeconfig})

        cluster.call("PATCH", NAMESPACE, {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        cluster.apply(NAMESPACE + "/secrets", "billing-gavel",
                      {"stringData": secret(tmp_path, "postgres", store.url.replace("@", f":{PASSWORD}@"))})
        migrate, deploy = re.findall(r"(?m)^    ((?:psql|kubectl) .*)", text_of("deploy/example/README.md"))
        sh(migrate)
        slow_down_charges(postgres, CHARGE_S)
        sh(deploy)
        old = wait_for_two_pods(cluster, without=set())
        wait_for_the_next_charge(postgres)

        sh("kubectl rollout restart deployment billing")
        wait_for_two_pods(cluster, without=old)
        assert wait_for_the_next_charge(postgres) == 0, "the rollout has cut off a charge"

        postgres.stop()  # during that charge
        postgres.start()
        restarted = time.monotonic()
        charges, reports = (postgres.sql(f"SELECT count(*) FROM {table}") for table in ("charge", "report"))
        postgres.sql("DROP TRIGGER slow ON charge")
        wait_until(lambda: postgres.sql(f"TABLE charge OFFSET {charges}"), 60, "charging resumes", poll=0.5)
        print(f"\nexample: {charges} slow charges; resumed {time.monotonic() - restarted:.0f} s after the restart")
        wait_until(lambda: postgres.sql(f"TABLE report OFFSET {reports}"), PATIENCE_S, "reports resume", poll=1)
        sh("kubectl exec deployment/billing -c billing -- python3 service.py refund 1")
        wait_for_two_pods(cluster, without=old)

        invoices = postgres.sql("SELECT invoice FROM charge ORDER BY token, invoice").split()
        assert list(map(int, invoices)) == list(range(1, len(invoices) + 1))
