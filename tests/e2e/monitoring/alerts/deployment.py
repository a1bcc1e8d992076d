"""Pods that start and stop as those of guides/kubernetes.md do."""

import itertools
import json
import shlex
import subprocess
import time
from contextlib import ExitStack, closing
from pathlib import Path

from e2e.monitoring.alerts.applications import Application, Program
from e2e.monitoring.alerts.monitoring import NAMESPACE, Monitoring, announce
from e2e.monitoring.alerts.stores import Store
from e2e.monitoring.alerts.times import PATIENCE_S, duration
from kit.clock import wait_until
from kit.json_http import Json
from kit.ports import free_port
from kit.sidecar import GAVELCTL, Sidecar, clean_env, run


class Deployment:
    def __init__(self, folder: Path, stack: ExitStack, monitoring: Monitoring | None, store: Store,
                 application: type[Application], options: tuple[str, ...]) -> None:
        self.name = folder.name
        self.store = store
        self.pods: dict[Sidecar, Application] = {}
        self._folder, self._stack, self._monitoring = folder, stack, monitoring
        self._application, self._options = application, options
        self._numbers = itertools.count(1)

    def _start_application(self, pod: Sidecar, kind: type[Application] | None) -> None:
        self.pods[pod] = self._stack.enter_context(closing((kind or self._application)(pod)))

    def leader(self) -> Sidecar:
        leaders: list[Sidecar] = wait_until(lambda: [pod for pod in self.pods if pod.probe("/leader").status == 200],
                                            PATIENCE_S, "a pod leads", poll=0.5)
        return leaders[0]

    def add_pod(self, *options: str, kind: type[Application] | None = None) -> None:
        elections = () if "--no-election" in self._options else ("billing",)
        env = {**self.store.env, "GAVEL_NAMESPACE": NAMESPACE, "GAVEL_TTL": duration(10)}
        pod = Sidecar(self._folder, self.store.url, f"pod-{next(self._numbers)}", elections,
                      (*self._options, *options), env, health=f"127.0.0.1:{free_port()}")
        self._stack.callback(pod.close)
        self._start_application(pod, kind)
        announce(self._folder.parent, self.name, list(self.pods))

    def remove_pod(self, pod: Sidecar) -> None:
        """The application gets SIGTERM while the sidecar's preStop hook starts. The sidecar stops last."""
        application = self.pods.pop(pod)
        application.terminate()
        run(GAVELCTL, "resign", "--leaving", "--socket", pod.socket_path)
        application.close()
        self.wait_scraped(pod)  # in a cluster, that is a matter of luck
        pod.stop()
        announce(self._folder.parent, self.name, list(self.pods))

    def _wait_ready(self, pod: Sidecar) -> None:
        """Stands for the pod's probes. On a busy host, a program can take seconds to start."""
        time.sleep(1)
        if isinstance(self.pods[pod], Program):
            wait_until(lambda: any(value for name, value in pod.metrics().items() if "attached_apps" in name),
                       PATIENCE_S, "the application attaches", poll=1)

    def roll_out(self, kind: type[Application] | None = None) -> None:
        for old in list(self.pods):
            self.add_pod(kind=kind)
            self._wait_ready(list(self.pods)[-1])
            self.remove_pod(old)

    def stop_applications(self) -> None:
        for application in self.pods.values():
            application.terminate()
        for application in self.pods.values():
            application.close()

    def restart_applications(self, kind: type[Application] | None = None) -> None:
        self.stop_applications()
        for pod in self.pods:
            self._start_application(pod, kind)

    def wait_scraped(self, pod: Sidecar) -> None:
        query = f'timestamp(gavel_build_info{{job="{self.name}",pod="{pod.identity}"}}) > {time.time()}'
        wait_until(lambda: not self._monitoring or self._monitoring.query(query), PATIENCE_S, query, poll=1)

    def wait_working(self) -> None:
        def progress() -> int:
            return sum(application.progress() for application in self.pods.values())
        before = progress()
        wait_until(lambda: progress() > before, PATIENCE_S, "work is done", poll=0.5)

    def complaints(self) -> list[Json]:
        """The findings above a notice, from all pods."""
        statuses = [run(GAVELCTL, "status", "--json", "--timeout", "20s", "--socket", pod.socket_path)
                    for pod in self.pods]
        return [finding for status in statuses for finding in json.loads(status.stdout)["verdict"]["findings"]
                if finding["level"] != "notice"]

    def kubectl(self, command: str) -> str:
        """Runs an alert's command. Like the image, a pod has no shell or other tools."""
        _, verb, _, namespace, name, _, container, *words = shlex.split(command)
        assert (namespace, container) == (NAMESPACE, "gavel"), command
        (pod,) = (pod for pod in self.pods if pod.identity == name)
        if verb == "logs":
            return str(pod.log())
        assert (verb, *words[:2]) == ("exec", "--", "gavelctl"), command
        return subprocess.run([GAVELCTL, *words[2:]], env=clean_env({"GAVEL_SOCKET": pod.socket_path}), text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60).stdout
