"""nginx, an application and PostgreSQL change over from Compose to gear, with SELinux enforcing."""

from dataclasses import replace
from functools import partial

import pytest

from tests.containers import shop, stock_images
from tests.containers.gear_application import BUILDER_IMAGE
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
    command: python3 /code/app.py web
    environment: {{DATABASE: db, VERSION: "${{VERSION:-1}}"}}
    volumes: ["./code:/code:ro"]
    depends_on: {{db: {{condition: service_healthy}}}}
  db:
    image: {POSTGRES}
    restart: always
    stop_grace_period: 2m
    volumes: ["./rows:{DATA}:Z"]
    healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 20s, retries: 30}}
""",
    "sidecar.yaml": """
name: side
services:
  car: {image: python, restart: always, command: sleep 999, network_mode: container:ctr-site-app-1}
""",
    "nginx.conf": "events {} http { server { location / { proxy_pass http://app:8080; } } }",
    "code/app.py": shop.APP,
    "client.sh": """
for _ in $(seq 1200); do
    number=$(date +%s)
    curl -fs -m 20 "$1/order/$number" && echo $number >>confirmed
    sleep 3
done
""",
}
IN_PROJECT = "PATH=$PATH:/opt/bin; mkdir -p /srv/site/code; cd /srv/site\n"


def change_over(system):
    url = f"http://{system.address}:8080"
    start_client = f"systemd-run --same-dir sh client.sh {url}"

    def run(script, stdin=""):
        return succeed(system, IN_PROJECT + script, stdin)

    def check(step, version, database="ctr-site-db-1"):
        count = run("wc -l <confirmed")
        retry(system, f"{IN_PROJECT}test $(wc -l <confirmed) -gt {count}", 300, interval=3)
        assert run(f"curl -fsS -m 60 {url}") == f"version {version}"
        confirmed = set(run("cat confirmed").split())
        assert confirmed <= set(run(f"podman exec {database} psql -XAtc 'TABLE orders'").split())
        print(f"{step}: the site answers, and has all {len(confirmed)} confirmed rows")

    succeed(system, f"{PODMAN_SETUP}\n{BUILDER_IMAGE}")
    stock_images.load_postgres(system)
    stock_images.load_nginx(system)
    system.run(
        "install -D /dev/stdin /opt/bin/docker-compose",
        stdin=docker_compose().read_bytes(),
        timeout=stock_images.UPLOAD_TIMEOUT_S,
    )
    for name, text in FILES.items():
        run(f"cat >{name}", text)
    run("install -d -o 999 -g 999 -m 700 rows; touch confirmed; docker-compose up --detach")
    run(f"podman exec site-app-1 python3 /code/app.py migrate; {start_client}")
    check("Compose", 1, "site-db-1")
    fail(system, f"{IN_PROJECT}gear deploy compose.yaml", reason="docker compose down")
    run("docker-compose down; gear deploy compose.yaml")
    check("change-over", 1)
    run("VERSION=2 gear deploy compose.yaml")
    check("update", 2)
    run("gear deploy --rollback compose.yaml")
    check("rollback", 1)
    system.reboot()
    run(start_client)
    check("reboot", 1)
    assert "not properly shut down" not in run("gear logs site-db-1")


def test_a_site_keeps_its_rows_through_change_over_update_rollback_and_reboot(lab_machines):
    launch = partial(lab_machines.launch, memory=2048, disk_size=8192)
    with Lab(replace(lab_machines, launch=launch)) as lab:
        system = lab.start("one")
        assert output(system, "getenforce") == "Enforcing"
        change_over(system)
        # This container has other SELinux categories than the one whose resolver files it gets.
        succeed(system, f"{IN_PROJECT}gear deploy --allow-host-access sidecar.yaml")
        succeed(system, "podman exec ctr-side-car-1 cat /etc/hosts /etc/resolv.conf")
        assert output(system, "getenforce") == "Enforcing"
        assert not denials(system.handle.machine)
