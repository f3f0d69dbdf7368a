"""nginx, an application and PostgreSQL change over from Compose to gear, with SELinux enforcing."""

import time
from dataclasses import replace
from functools import partial

import pytest

from tests.containers import shop, stock_images
from tests.containers.stock_images import DATA, NGINX, POSTGRES
from tests.harness.compose import docker_compose
from tests.harness.scenario.shell import PODMAN_SETUP, denials, fail, output, retry, succeed
from tools.lab import Lab

pytestmark = pytest.mark.time_limit(3600)

FILES = {
    "compose.yaml": f"""
services:
  front:
    image: {NGINX}
    restart: always
    ports: ["8080:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [app]
  app:
    image: localhost/python
    restart: always
    working_dir: /work
    command: python3 /code/app.py web
    environment: {{DATABASE: db, VERSION: "${{VERSION:-1}}"}}
    volumes: ["./code:/code:ro"]
    depends_on: {{db: {{condition: service_healthy}}}}
  db:
    image: {POSTGRES}
    restart: always
    stop_grace_period: 2m
    volumes: ["./rows:{DATA}:Z"]
    healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 30s, retries: 30}}
""",
    "sidecar.yaml": """
name: side
services:
  car: {image: python, restart: always, command: sleep 1d, network_mode: container:ctr-site-app-1}
""",
    "nginx.conf": "events {} http { server { location / { proxy_pass http://app:8080; } } }",
    "code/app.py": shop.APP,
    "client.sh": """
for _ in $(seq 1200); do
    number=$(date +%s)
    curl -fs -m 20 "$1/order/$number" && echo $number >>confirmed
    sleep 5
done
""",
}
IN_PROJECT = "PATH=$PATH:/opt/bin; mkdir -p /srv/site/code; cd /srv/site\n"
PYTHON_IMAGE = r"""
modules=$(python3 -c '
import encodings.idna, signal, socket, struct, sys
for module in sys.modules.values():
    print(getattr(module, "__file__", ""), getattr(module, "__cached__", None) or "")' |
    tr ' ' '\n' | sort -u)
programs="/usr/bin/python3 /usr/bin/cat /usr/bin/sleep"
libraries=$(ldd $programs | grep -o '/lib[^ ]*' | sort -u)
tar -ch --ignore-failed-read $programs $libraries $modules |
    podman import --quiet --change ENV=PATH=/usr/bin --change ENV=PYTHONHOME=/usr - localhost/python
"""
"""A script that makes an image with only what the application loads. Emulated imports are slow."""


@pytest.fixture
def system(lab_machines):
    launch = partial(lab_machines.launch, memory=2048, disk_size=8192)
    with Lab(replace(lab_machines, launch=launch)) as lab:
        system = lab.start("one")
        yield system
        # pytest shows this if the test has failed.
        print(system.run("journalctl --lines=200 --no-hostname | cut -c-300", check=False).text)


class Site:
    def __init__(self, system):
        self.system = system
        self.url = f"http://{system.address}:8080"

    def run(self, script, stdin=""):
        began = time.monotonic()
        text = succeed(self.system, IN_PROJECT + script, stdin)
        print(f"{time.monotonic() - began:4.0f} s: {script}")
        return text

    def install(self):
        self.run(PODMAN_SETUP + PYTHON_IMAGE)
        stock_images.load_postgres(self.system)
        stock_images.load_nginx(self.system)
        self.system.run(
            "install -D /dev/stdin /opt/bin/docker-compose",
            stdin=docker_compose().read_bytes(),
            timeout=stock_images.UPLOAD_TIMEOUT_S,
        )
        for name, text in FILES.items():
            self.run(f"cat >{name}", text)
        self.run("install -d -o 999 -g 999 -m 700 rows; touch confirmed")

    def start_client(self):
        self.run(f"systemd-run --same-dir sh client.sh {self.url}")

    def check(self, version, database="ctr-site-db-1"):
        """Wait for a new order, and look for all confirmed ones in the database."""
        count = self.run("wc -l <confirmed")
        retry(self.system, f"{IN_PROJECT}test $(wc -l <confirmed) -gt {count}", 600, interval=5)
        assert self.run(f"curl -fsS -m 120 {self.url}") == f"version {version}"
        confirmed = set(self.run("cat confirmed").split())
        stored = set(self.run(f"podman exec {database} psql -XAtc 'TABLE orders'").split())
        assert confirmed <= stored
        print(f"version {version} answers, and has all {len(confirmed)} confirmed rows")

    def change_over(self):
        self.run("docker-compose up --detach; podman exec site-app-1 python3 /code/app.py migrate")
        self.start_client()
        self.check(1, "site-db-1")
        fail(self.system, f"{IN_PROJECT}gear deploy compose.yaml", reason="docker compose down")
        self.run("docker-compose down; gear deploy compose.yaml")
        self.check(1)

    def update_and_roll_back(self):
        self.run("VERSION=2 gear deploy compose.yaml")
        self.check(2)
        self.run("gear deploy --rollback compose.yaml")
        self.check(1)

    def reboot(self):
        self.system.reboot()
        self.start_client()
        self.check(1)
        log = self.run("journalctl --boot --output=cat CONTAINER_NAME=ctr-site-db-1")
        assert "database system was shut down at" in log

    def add_sidecar(self):
        """It has other SELinux categories than the container whose resolver files it gets."""
        self.run("gear deploy --allow-host-access sidecar.yaml")
        self.run("podman exec ctr-side-car-1 cat /etc/hosts /etc/resolv.conf")


def test_a_site_keeps_its_rows_through_change_over_update_rollback_and_reboot(system):
    assert output(system, "getenforce") == "Enforcing"
    site = Site(system)
    site.install()
    site.change_over()
    site.update_and_roll_back()
    site.reboot()
    site.add_sidecar()
    assert output(system, "getenforce") == "Enforcing"
    assert ":container_t:" in site.run("cat /proc/$(cat /run/ctr-site-db-1.pid)/attr/current")
    assert not denials(system.handle.machine)
