"""Compose projects on a real podman and systemd, under Docker Compose and under gear."""

import json
import re
from pathlib import Path

import pytest

from tests.containers import compose_probe
from tests.containers.gear_application import BUILDER_IMAGE
from tests.harness.compose import docker_compose
from tests.harness.scenario.shell import PODMAN_SETUP, fail, output, retry, succeed
from tools.lab import Lab

pytestmark = pytest.mark.time_limit(1800)

MANUAL = Path(__file__).resolve().parents[2] / "docs/containers/gear-compose.md"
PROBE = """\
x-probe: &probe
  image: localhost/python
  entrypoint: [python3, -S, /log/probe.py]
  restart: always
  stop_grace_period: 1m
  volumes: ["./log:/log"]
x-check: &check
  test: [CMD, python3, -Sc, "__import__('_socket').socket().connect(('127.0.0.1',80))"]
  interval: 5s
  retries: 30
"""
SHOP = r"""
services:
  front:
    <<: *probe
    command: front app
    ports: ["8080:80"]
    depends_on: {app: {condition: service_healthy}}
  app:
    <<: *probe
    command: app db "a \$$X" '' 100%
    environment: {APP_VERSION: "${VERSION:-1}", APP_TEXT: "two\nlines"}
    env_file: [a.env, b.env]
    group_add: ["44"]
    working_dir: /not/in/the/image
    healthcheck: *check
    depends_on: {db: {condition: service_healthy}}
  db:
    <<: *probe
    command: db -
    working_dir: /lib
    stop_signal: SIGINT
    healthcheck: *check
"""
SHOP_FILES = {
    "compose.override.yaml": """
services:
  db: {volumes: ["rows:/data"]}
  app: {volumes: ["./key.conf:/key.conf:ro"]}
volumes: {rows: }
""",
    "a.env": "APP_HOST=localhost",
    "b.env": "APP_HOST=db\nAPP_URL=pg://${APP_HOST}/x",
    "key.conf": "private",
}


@pytest.fixture(scope="module")
def system(way):
    with Lab(way) as lab:
        system = lab.start("one")
        succeed(system, f"{PODMAN_SETUP}\n{BUILDER_IMAGE}")
        system.run(
            "install -D /dev/stdin /opt/bin/docker-compose", stdin=docker_compose().read_bytes()
        )
        yield system


class Project:
    def __init__(self, system, name, services, files=None):
        self.system = system
        self.start = f"PATH=$PATH:/opt/bin; mkdir -p /srv/{name}/log; cd /srv/{name}\n"
        probe = Path(compose_probe.__file__).read_text()
        for path, text in {
            "compose.yaml": PROBE + services,
            "log/probe.py": probe,
            **(files or {}),
        }.items():
            succeed(system, f"{self.start}umask 77; cat >{path}", text)

    def run(self, script):
        return succeed(self.system, self.start + script)

    def refused(self, script, reason):
        fail(self.system, self.start + script, reason=reason)

    def get(self, path, port=8080):
        return retry(self.system, f"curl -fsS -m 30 http://{self.system.address}:{port}{path}", 120)

    def events(self):
        """Return what has happened since the last call."""
        return self.run("cat log/events; : >log/events").splitlines()

    def observed(self):
        return [json.loads(self.get(path)) for path in ("/", "/peer/", "/peer/peer/")]


def connection(container, address, port):
    program = f'import socket; socket.create_connection(("{address}", {port}), 5)'
    return f"podman exec ctr-{container} python3 -c '{program}'"


def test_a_project_changes_over_from_compose_behaves_alike_and_goes_back(system):
    blocks = re.findall(r"```sh\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    change_over, go_back = (block for block in blocks if "docker-compose" in block)
    shop = Project(system, "shop", SHOP, SHOP_FILES)
    rows = []

    def add_row(row):
        rows.append(row)
        assert shop.get(f"/peer/peer/add/{row}").split() == rows

    def identities():
        return [shop.get(f"{peers}/identity") for peers in ("", "/peer", "/peer/peer")]

    shop.run("docker-compose up --detach")
    add_row("compose")
    first = shop.observed()
    starts = shop.events()
    shop.run("docker-compose stop")
    stops = shop.events()
    assert (len(starts), len(stops)) == (6, 3)
    shop.refused("gear deploy compose.yaml", "starts at the next boot, and then writes")

    shop.run(change_over)
    add_row("gear")
    assert (shop.observed(), shop.events()) == (first, starts)
    before = identities()
    assert "Nothing to change" in shop.run("gear deploy compose.yaml")

    shop.run("VERSION=2 gear deploy compose.yaml")
    add_row("updated")
    second = shop.observed()
    shop.run("echo [ >broken.yaml; gear deploy --rollback --name shop broken.yaml")
    add_row("rolled-back")
    assert shop.observed() == first != second
    shop.run("gear restart shop-db-1")
    retry(system, connection("shop-app-1", "db", 80))
    add_row("restarted")

    shop.events()
    system.reboot()
    add_row("rebooted")
    assert (shop.events(), identities()) == (stops + starts, before)

    shop.run(f"export VERSION=2\n{go_back}")
    add_row("back")
    assert (shop.observed(), shop.events()) == (second, stops + starts)
    shop.run("docker-compose down")


def test_data_has_one_writer_and_directories_are_protected(system):
    services = """
name: blog
services:
  db:
    <<: *probe
    command: db -
    ports: ["8081:80"]
    volumes: ["./log:/log", "./data:/data:Z", "./state:/state", "files:/files"]
volumes: {files: }
"""
    blog = Project(system, "blog", services, {"state": "old"})
    rival = "podman run -d --replace --stop-timeout 0 --name rival -v {}:/x python sleep 9999"
    blog.run(rival.format("blog_files"))
    blog.refused("gear deploy --dry-run compose.yaml", "rival also writes to blog_files")
    blog.run("podman rm -f rival; gear deploy compose.yaml")
    blog.get("/add/saved", 8081)
    Project(system, "second", services).refused("gear deploy compose.yaml", "data.* is empty")

    blog.run("gear backup blog all.zip; echo new >state")
    blog.get("/add/dropped", 8081)
    blog.refused("gear restore blog all.zip", "has files already")
    blog.run("gear restore --replace blog all.zip")
    assert (blog.get("/add/next", 8081).split(), blog.run("cat state")) == (
        ["saved", "next"],
        "old",
    )

    blog.run(rival.format("blog_files").replace("-d", "-d --restart unless-stopped"))
    assert "cannot start blog-db-1" in blog.run("gear status blog")
    system.reboot()
    retry(system, "journalctl -u ctr-blog-db-1 | grep 'cannot start.*rival also writes'", 60)
    blog.refused("gear exec blog-db-1 ls", "is not running")
    blog.run("podman rm -f rival")
    blog.get("/", 8081)

    blog.run("gear stop --with compose.yaml; ln -s data link")
    blog.run(rival.format("/srv/blog/link"))
    blog.refused("gear start blog", "rival also writes to .*/blog/data")
    blog.run("gear start --allow-shared blog; gear restart blog")
    blog.run("podman rm -f rival; gear deploy --remove compose.yaml")


def test_a_service_waits_for_its_disk(system):
    services = """
services:
  db: {<<: *probe, command: db -, ports: ["8082:80"], volumes: ["./log:/log", "./link:/data"]}
"""
    late = Project(system, "late", services)
    late.run("mkdir disk point other; ln -s point link; mount --bind disk point")
    late.run("gear deploy compose.yaml")
    late.get("/add/first", 8082)
    system.reboot()
    retry(system, "journalctl -u ctr-late-db-1 | grep 'would start without its data'", 60)
    late.refused("gear deploy compose.yaml", "is not mounted")
    late.run("ln -sfn other link; mount --bind disk point")
    assert late.get("/add/second", 8082).split() == ["first", "second"]
    late.run("gear deploy --remove compose.yaml")
    late.refused("gear deploy compose.yaml", "has its data in .*/point")


def test_a_slow_migration_is_left_running(system):
    services = """
services:
  app:
    <<: *probe
    entrypoint: [sh, -c, "sleep ${MIGRATION:-0}; exec python3 -S /log/probe.py app -"]
    healthcheck: *check
"""
    slow = Project(system, "slow", services)
    slow.run("gear deploy compose.yaml")
    slow.refused(
        "MIGRATION=15 gear deploy --timeout 2 compose.yaml", "(?s)keeps running.*--rollback"
    )
    assert "Nothing to change" in slow.run("MIGRATION=15 gear deploy compose.yaml")
    assert "update slow-app-1" in slow.run("gear deploy --rollback compose.yaml")
    slow.run("gear delete slow")


def test_ctrl_c_lets_a_migration_end_and_the_log_has_its_output(system):
    services = """
services:
  migrate:
    <<: *probe
    entrypoint: [sh, -c, ": >/log/begun; sleep 3; echo all tables done"]
    restart: "no"
  app:
    <<: *probe
    command: app -
    environment: [VERSION]
    depends_on: {migrate: {condition: service_completed_successfully}}
"""
    step = Project(system, "step", services)
    step.run("gear deploy; rm log/begun")
    interrupted = step.run(
        "VERSION=2 gear deploy & timeout 120 sh -c 'until [ -e log/begun ]; do sleep 0.1; done'\n"
        "kill $!; ! wait $!"
    )
    assert re.search("(?s)waiting for the release step.*all tables done", interrupted)
    assert step.run("journalctl --sync; gear logs migrate").count("all tables done") == 2
    step.run("gear delete step")


def test_a_self_hosters_commands_meet_no_refusal_and_no_warning(system):
    services = """
services:
  web:
    <<: *probe
    container_name: front
    command: web -
    volumes: ["./log:/log", "./web.conf:/web.conf:ro", "/srv/media:/media:z", "rows:/data"]
volumes: {rows: }
"""
    home = Project(system, "home", services, {"web.conf": "one"})
    assert "warning" not in home.run("gear deploy compose.yaml")
    assert home.run("echo two >web.conf; docker exec front cat /web.conf") == "two"
    home.run("gear exec web sh -c 'echo photo >/upload'")
    home.run("gear restart home; docker exec home-web-1 ls /upload")
    assert "home-web-1" in home.run("gear ps home") and "Started" in home.run("gear logs home")

    home.run("podman tag python fileserver")
    server = "--name files --stop-signal KILL -v /srv/media:/data fileserver sleep 9999"
    home.run(f"podman run -d --restart always {server}")
    assert "/srv/media is left out" in home.run("gear backup home all.zip")
    home.run("echo film >/srv/media/film; gear restore --replace home all.zip")
    system.reboot()
    assert retry(system, "gear exec front cat /media/film", 60).strip() == "film"
    assert "remove the volume home_rows" in home.run(
        "podman rm -f files; gear delete --volumes home"
    )
    home.refused("podman volume inspect home_rows", "no such volume")


def test_a_project_keeps_its_data_and_address_when_names_change(system):
    services = """
services:
  web:
    <<: *probe
    container_name: wiki
    entrypoint: []
    command: python3 /log/probe.py web -
    volumes: ["./log:/log", "rows:/data"]
  side: {<<: *probe, command: side -}
volumes: {rows: }
"""
    wiki = Project(system, "wiki", services)
    wiki.run("gear deploy")
    wiki.run("gear exec -it -e ROW=first -w /data wiki sh -c 'echo $ROW >row'")
    assert wiki.run("gear run --rm -e FILE=row -w /data wiki sh -c 'cat $FILE'") == "first"
    for log in wiki.run("gear logs"), wiki.run("gear logs --since 1h web side"):
        assert "wiki-web-1" in log and "wiki-side-1" in log
    assert "Started" not in wiki.run("gear logs --since 2999-01-01")

    address = wiki.run("gear status web | grep Address")
    wiki.run("sed -i 's/^  web:/  app:/' compose.yaml; gear deploy")
    assert wiki.run("gear status app | grep Address") == address

    wiki.run("gear delete wiki; echo 'name: notes' >>compose.yaml")
    wiki.refused("gear deploy", "has its data in wiki_rows")
    wiki.run("gear delete --volumes wiki; gear deploy; gear delete --volumes notes")


def test_services_may_wait_for_each_other_or_finish(system):
    services = """
services:
  app: {<<: *probe, command: app cache, stop_signal: SIGKILL}
  cache: {<<: *probe, command: cache -}
  quick: {image: python, restart: "no", command: "sh -c 'exit ${STATUS:-0}'"}
  slow: {<<: *probe, restart: "no", entrypoint: "sh -c 'sleep 8; echo ran >>/log/runs'"}
"""
    jobs = Project(system, "jobs", services)
    jobs.run("gear deploy compose.yaml")
    assert "At boot: stopped" in jobs.run("gear status jobs-slow-1")
    jobs.refused("STATUS=3 gear deploy compose.yaml", "jobs-quick-1 .*exited.*rolled back")
    assert "Nothing to change" in jobs.run("gear deploy compose.yaml")
    assert jobs.run("cat log/runs") == "ran"
    jobs.run("gear deploy --remove compose.yaml")


def test_networks_ports_and_access_to_the_host(system):
    services = r"""
services:
  web:
    <<: *probe
    entrypoint: []
    command: python3 /log/probe.py web -
    ports: ["0.0.0.0:88:80", "[::]:88:80", "[::]:89:80", "9000-9300:9000-9300/udp"]
    networks: {default: {ipv4_address: 172.30.0.9}}
    labels: {text: "a\tb\u00a0c\n"}
    dns_search: example.org
    dns_opt: ["ndots:2"]
    volumes: ["./log:/log:rslave", "memory:/memory:nocopy"]
  other: {<<: *probe, command: other -, networks: [apart], devices: ["/dev/zero:/dev/mine"]}
  agent: {<<: *probe, command: agent -, network_mode: host, security_opt: ["label:disable"]}
networks:
  apart:
  default:
    ipam: {config: [{subnet: 172.30.0.0/24}]}
    driver_opts: {com.docker.network.driver.mtu: 1400}
volumes:
  memory: {driver_opts: {type: tmpfs, device: tmpfs, o: size=1m}}
"""
    net = Project(system, "net", services)
    net.refused("gear deploy compose.yaml", "--allow-host-access")
    net.run("gear deploy --allow-host-access compose.yaml")
    assert net.get("/identity", 88) == "ctr-net-web-1 172.30.0.9"
    assert "agent" in net.get("/", 80)
    net.run("ip address add fd77::1/128 dev lo; podman exec ctr-net-other-1 ls /dev/mine")
    for port in (88, 89):
        retry(system, f"curl -fsS -m 5 http://[fd77::1]:{port}/", 30)
    (web,) = json.loads(output(system, "podman inspect ctr-net-web-1"))
    assert web["Config"]["Labels"]["text"] == "a\tb\u00a0c\n"
    inside = net.run(
        "gear run net-web-1 -- cat /sys/class/net/eth0/mtu /etc/resolv.conf /proc/mounts"
    )
    assert all(text in inside for text in ("1400", "example.org", "ndots:2", "/memory tmpfs"))
    net.refused("gear install python six -p 80:[::]:90", "none of its networks has IPv6")

    probe = "-v ./log:/log python python3 /log/probe.py plain -"
    net.run(f"podman run -d --name plain -p 91:80 {probe}")
    firewall = (f"systemctl {verb} nftables" for verb in ("start", "restart"))
    for command in ("true", "nft flush ruleset", *firewall):
        net.run(command)
        net.get("/", 91)
        net.get("/", 88)
        retry(system, connection("net-web-1", system.address, 88), 60)
        retry(system, connection("net-other-1", system.address, 88), 60)
        net.refused(connection("net-other-1", "172.30.0.9", 80), "timed out")
    # The firewall's own transaction has the rules, so there is no moment without them.
    net.run("systemctl stop gear-networks")
    for verb in ("reload", "stop"):
        net.run(f"systemctl {verb} nftables; nft list table inet gear_networks | grep drop")
    net.run("systemctl start podman-firewall; podman rm -f plain")
    net.run("gear deploy --remove compose.yaml")


def test_a_service_follows_the_network_of_another_which_may_publish_port_53(system):
    services = """
services:
  vpn: {<<: *probe, command: vpn -, ports: ["53:80", "53:53/udp"], labels: {v: "${VERSION:-1}"}}
  client: {<<: *probe, entrypoint: sleep 9999, stop_signal: SIGKILL, network_mode: "service:vpn"}
"""
    pair = Project(system, "pair", services)
    deploy = "gear deploy --allow-host-access compose.yaml"
    for command in (
        deploy,
        f"VERSION=2 {deploy}",
        "kill -9 $(cat /run/ctr-pair-vpn-1.pid)",
        "gear stop pair-vpn-1; gear start pair-vpn-1",
    ):
        pair.run(command)
        assert "vpn" in pair.get("/", 53)
        for address in ("127.0.0.1", "vpn"):
            retry(system, connection("pair-client-1", address, 80), 60)
    assert pair.run("gear exec pair-client-1 cat /proc/sys/kernel/hostname") == "ctr-pair-vpn-1"
    pair.run("gear deploy --remove compose.yaml")
