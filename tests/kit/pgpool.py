"""Runs Pgpool-II in front of a primary and its standby. It sends all that it takes for reads to the standby."""

import os
import shutil
import signal
from pathlib import Path

from kit.daemon import Daemon
from kit.ports import free_port
from kit.postgres_server import Postgres, chown_to_nobody, run_as_nobody


class Pgpool(Daemon):
    def __init__(self, folder: str, primary: Postgres, standby: Postgres, **more: str) -> None:
        self.port = free_port()
        self.url = f"postgres://app@127.0.0.1:{self.port}/app"
        settings = {
            "backend_clustering_mode": "streaming_replication", "listen_addresses": "127.0.0.1", "port": self.port,
            "pcp_listen_addresses": "", "pid_file_name": folder + "/pid", "pool_passwd": "", "sr_check_user": "super",
            "num_init_children": 8, "load_balance_mode": "on", "write_function_list": "nextval,setval",
            **dict.fromkeys(("socket_dir", "unix_socket_directories", "pcp_socket_dir", "wd_ipc_socket_dir", "logdir"),
                            folder)}
        settings |= more
        for i, server in enumerate((primary, standby)):
            settings |= {f"backend_hostname{i}": "127.0.0.1", f"backend_port{i}": server.port, f"backend_weight{i}": i}
        os.makedirs(folder)
        Path(folder, "conf").write_text("".join(f"{name}='{value}'\n" for name, value in settings.items()))
        Path(folder, "pcp").touch()
        chown_to_nobody(folder)
        binary = shutil.which("pgpool") or "/usr/sbin/pgpool"
        super().__init__([binary, "-n", "-f", folder + "/conf", "-F", folder + "/pcp"], folder + "/log", cwd="/",
                         **run_as_nobody())
        self.wait_ready(lambda: "successfully started" in self.log(), 30)

    def close(self) -> None:
        self.process.send_signal(signal.SIGINT)  # it then ends its children and frees its shared memory
        self.process.wait(30)
