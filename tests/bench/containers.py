"""Measure gear, the tool that runs containers as systemd units.

The script `containers_probes` is copied to the machine, and measures four things there:

- the time of `gear install`, compared with writing a Quadlet file by hand;
- the time to deploy, change and restart a Compose project, compared with Docker Compose;
- the time of a read from gear's API;
- the requests that are lost while a socket-activated container is replaced.
"""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.bench import containers_probes
from tests.harness.compose import docker_compose
from tests.harness.measurements import Row, ratio_row
from tools.lab import System

_INSTALL_TARGET = 1.3
_COMPOSE_TARGETS = {"first deployment": 0.9, "no change": 0.45, "one variable": 0.5, "restart": 0.9}
_READ_TARGET_MS = 10
# This stores the script from its standard input, lets podman run without the `pids` controller, and
# creates two versions of a web server's image. The images have only symbolic links and one page.
# They get their programs from the machine's /usr.
_PREPARE = """\
set -e
cat >/var/tmp/probes.py
grep -q pids /sys/fs/cgroup/cgroup.controllers || {
    mkdir -p /etc/containers/containers.conf.d
    printf '[containers]\\npids_limit=0\\n' >/etc/containers/containers.conf.d/50-host.conf
}
cd "$(mktemp -d)"
for version in 1 2; do
    echo $version >index.html
    tar -c index.html -C / bin lib lib64 | podman import --quiet --change 'STOPSIGNAL SIGINT' \\
        --change 'CMD ["/usr/bin/python3", "-m", "http.server", "80"]' - localhost/web:$version
done
"""


def measure(system: System, rounds: int, log: Callable[[str], object]) -> Iterator[Row]:
    """Run the measurements on a machine that has no containers."""
    system.run(_PREPARE, stdin=Path(containers_probes.__file__).read_bytes())

    def probe(name: str) -> Any:
        return json.loads(
            system.run(f"python3 /var/tmp/probes.py {name} {rounds}", timeout=3600).text
        )

    log(f"installing a container {rounds} times with gear and by hand")
    gear, by_hand = probe("install")
    yield ratio_row("install --start, beside a Quadlet", gear, by_hand, _INSTALL_TARGET)
    log(f"changing a project {rounds} times with gear and with Docker Compose")
    system.run("install -D /dev/stdin /opt/bin/docker-compose", stdin=docker_compose().read_bytes())
    for measurement, suffix in (("compose", ""), ("large-compose", " of 30 services")):
        for change, (gear, compose) in probe(measurement).items():
            name = f"{change}{suffix}, beside Compose"
            yield ratio_row(name, gear, compose, _COMPOSE_TARGETS[change])
    log("reading from the API")
    for path, seconds in probe("read").items():
        yield Row(f"GET {path}", seconds * 1000, "ms", note="median", target=_READ_TARGET_MS)
    log("replacing a socket-activated container under load")
    answered, lost, slowest = probe("replace")
    note = f"{answered} answered, the slowest in {slowest:.2f} s"
    yield Row("requests lost in replacements", lost, "requests", 0, note, 0)
