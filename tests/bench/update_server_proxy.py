"""nginx in front of the update server, with the manual's configuration."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.bench.update_server_load import LoadError
from tests.harness.ports import reserve_one
from tests.harness.programs import package_tree
from tests.harness.scenario import wait_until
from tools.debian import toolstree
from tools.workspace import repo_root

PATH = "/updates"
_EXAMPLE = "services/update_server/deploy/nginx.conf"
_START_TIMEOUT_S = 60
_TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


class RunningProxy(NamedTuple):
    """The one process of nginx, and its port on 127.0.0.1."""

    pid: int
    port: int


@contextlib.contextmanager
def nginx(work: Path, upstream_port: int, certificate: Path, key: Path) -> Iterator[RunningProxy]:
    """Run the example with other ports and files. Raises StrakeError."""
    port = reserve_one()
    example = (repo_root() / _EXAMPLE).read_text()
    for documented, own in {
        "listen 443": f"listen 127.0.0.1:{port}",
        "127.0.0.1:8000": f"127.0.0.1:{upstream_port}",
        "/etc/ssl/updates.crt": f'"{certificate}"',
        "/etc/ssl/private/updates.key": f'"{key}"',
    }.items():
        if documented not in example:
            raise LoadError(f"{_EXAMPLE} no longer has {documented}")
        example = example.replace(documented, own)
    temporary = " ".join(f"{name}_temp_path nginx-{name};" for name in _TEMPORARY)
    (work / "nginx.conf").write_text(
        "daemon off; master_process off; pid nginx.pid; events { worker_connections 1024; }\n"
        f"http {{ access_log off; {temporary}\n{example}}}\n"
    )
    program = toolstree.program(package_tree("proxy"), "usr/sbin/nginx")
    with subprocess.Popen([*program, "-p", work, "-c", "nginx.conf", "-e", "stderr"]) as process:
        try:
            wait_until((work / "nginx.pid").exists, "nginx listens", _START_TIMEOUT_S)
            yield RunningProxy(process.pid, port)
        finally:
            process.kill()
