"""A shop with real PostgreSQL and Redis keeps every order that it has confirmed.

A client places orders all the time. After each step, all that were confirmed must be in the
database. The first part runs the shop from its Compose file, behind the manual's proxy. The second
repeats the worst sequences of the deployments' state machine with a deployment file.
"""

import json
import re
import shlex
from collections.abc import Callable
from dataclasses import dataclass

from tests.clusters.cluster import share_ssh_key
from tests.containers import shop, stock_images
from tests.containers.gear_application import BUILDER_IMAGE
from tests.containers.stock_images import DATA, POSTGRES
from tests.harness.scenario import expect, expect_equal, expect_in
from tests.harness.scenario.context import Context
from tests.harness.scenario.shell import PODMAN_SETUP, fail, output, retry, succeed
from tools.lab import System
from tools.workspace import repo_root

_DIRECTORY = "/var/lib/trial"
_CONFIRMED = f"{_DIRECTORY}/confirmed"
_PEM = "-----BEGIN KEY-----\nQUJD=\n-----END KEY-----"
_UDP_SERVER = """import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("", 514))
while True: server.sendto(*server.recvfrom(9))"""
_UDP_CLIENT = """import contextlib, select, socket, sys, time
client = socket.socket(type=socket.SOCK_DGRAM)
while True:
    with contextlib.suppress(OSError):  # The kernel refuses a packet while the rules change.
        client.sendto(b"x", (sys.argv[1], 5514))
    time.sleep(0.5)
    if select.select([client], [], [], 0)[0]:
        print(client.recv(9))
"""


@dataclass
class Trial:
    """gear's commands and the client run on `one`."""

    one: System
    two: System
    log: Callable[[str], None]
    database: str = ""
    """The locator of the database's container."""

    def host(self, system: System) -> str:
        return f"core@{system.address}"

    def gear(self, arguments: str, variables: str = "") -> str:
        return succeed(self.one, f"cd {_DIRECTORY}; {variables} gear {arguments}")

    def refused(self, arguments: str, reason: str, variables: str = "") -> str:
        return fail(self.one, f"cd {_DIRECTORY}; {variables} gear {arguments}", reason=reason)

    def write(self, path: str, text: str) -> None:
        succeed(self.one, f"cd {_DIRECTORY}; mkdir -p $(dirname {path}); cat >{path}", text)

    def sql(self, query: str) -> list[str]:
        command = f"gear exec {self.database} -- psql -XAtq -h 127.0.0.1 -c {shlex.quote(query)}"
        return output(self.one, command).split()

    def confirmed(self) -> list[str]:
        return output(self.one, f"cat {_CONFIRMED}").split()

    def start_client(self, first: int) -> None:
        arguments = f"{_CONFIRMED} {first} {self.one.address} {self.two.address}"
        start = f"systemd-run --unit=client python3 {_DIRECTORY}/client.py {arguments}"
        succeed(self.one, f": >{_CONFIRMED}; {start}")

    def check(self, claim: str) -> None:
        """Wait for a new order, so that the shop works, and then look for all of them."""
        retry(self.one, f"test $(wc -l <{_CONFIRMED}) -gt {len(self.confirmed())}", 120)
        orders = set(self.confirmed())
        lost = orders.difference(self.sql("SELECT id FROM orders"))
        expect(not lost, f"{len(lost)} of {len(orders)} confirmed rows are lost: {claim}")
        self.log(f"{claim}; all {len(orders)} confirmed rows are there")

    def expect_version(self, system: System, version: int) -> None:
        expect_in(
            f"version {version}",
            retry(self.one, f"curl -fsS -m 20 http://{system.address}:{shop.PORT}/", 120),
        )


def run(context: Context) -> None:
    """Run the scenario."""
    with context.lab() as lab:
        trial = prepare(*lab.start_all(("one", "two")), log=context.log)
        for step in STEPS:
            step(trial)


def prepare(one: System, two: System, *, log: Callable[[str], None]) -> Trial:
    share_ssh_key((one, two))
    for system in (one, two):
        known_hosts = "cat /root/.fleetctl/known_hosts >>/root/.ssh/known_hosts"
        succeed(system, f"{PODMAN_SETUP}\n{known_hosts}\nmkdir -p {_DIRECTORY}\n{BUILDER_IMAGE}")
    stock_images.load(one)
    trial = Trial(one, two, log)
    files = {
        "client.py": shop.CLIENT,
        "shop/compose.yaml": shop.COMPOSE,
        "shop/.env": "VERSION=1\n",
        "shop/app.env": f'DATABASE=db\nCACHE=cache\nLD_KEY="{_PEM}"\n',
        "shop/token.txt": "a token\n",
        "shop/app/Dockerfile": shop.DOCKERFILE,
        "shop/app/app.py": shop.APP,
    }
    for path, text in files.items():
        trial.write(path, text)
    log("two machines are up, and one has the images")
    return trial


def deploy(trial: Trial) -> None:
    command = f"deploy shop/compose.yaml {trial.host(trial.one)}"
    expect_in("migrated to 1", trial.gear(command))
    trial.database = "shop-db-1"
    trial.start_client(1)
    trial.check("the shop runs from its Compose file")
    retry(trial.one, "gear exec shop-db-1 -- psql -XAt -h 127.0.0.1 -c 'TABLE mails' | grep .", 120)
    expect_in("Nothing to change", trial.gear(command))
    show = """sh -c 'cat /run/secrets/token; echo "$LD_KEY"'"""
    for verb in ("exec", "run"):
        expect_equal(
            output(trial.one, f"gear {verb} shop-web-1 -- {show}"), f"a token\n{_PEM}", verb
        )
    conmon = "/proc/$(systemctl show --value -p MainPID ctr-shop-web-1)/environ"
    succeed(trial.one, f"test -r {conmon}; ! grep -q LD_KEY {conmon}")
    succeed(trial.one, "gear run shop-web-1 -- sh -c 'exit 7' || test $? = 7")
    trial.log("the worker works, secrets and variables arrive, and a second run changes nothing")


def proxy(trial: Trial) -> None:
    """Follow the manual's recipe, with Caddy's own CA."""
    page = (repo_root() / "docs/containers/gear-proxy.md").read_text()
    compose, caddyfile, *_ = re.findall(r"```(?:yaml|text)\n(.*?)```", page, re.DOTALL)
    trial.write("proxy/compose.yaml", compose)
    trial.write("proxy/Caddyfile", "{\nlocal_certs\nskip_install_trust\n}\n" + caddyfile)
    trial.gear("deploy proxy/compose.yaml")
    trial.gear("install shop blog --network edge --start VERSION=blog -- python3 /app.py web")
    root = (
        "/var/lib/containers/storage/volumes/proxy_certificates/_data/caddy/pki/authorities/local"
    )
    for name, text in (("shop", "version 1"), ("blog", "version blog")):
        site = f"{name}.example.com"
        options = f"--cacert {root}/root.crt --resolve {site}:443:{trial.one.address}"
        expect_in(text, retry(trial.one, f"curl -fsS -m 20 {options} https://{site}/", 120))
    template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
    address = output(trial.one, f"podman inspect -f '{template}' ctr-shop-db-1")
    connect = f'import socket; socket.create_connection(("{address}", 5432), 3)'
    trial.refused(f"exec blog -- python3 -c '{connect}'", "timed out")
    outsider = "podman run --rm --no-healthcheck --entrypoint=python3 shop -c"
    fail(trial.one, f"{outsider} '{connect}'", reason="timed out")
    published = f'import socket; socket.create_connection(("{trial.one.address}", {shop.PORT}), 20)'
    trial.gear(f"exec blog -- python3 -c '{published}'")
    trial.gear("delete blog")
    trial.gear("deploy --remove proxy/compose.yaml")
    trial.log("a stock proxy serves two applications by name with TLS, and the database is private")


def udp(trial: Trial) -> None:
    """A client keeps one socket, as one of syslog does, while the server starts and restarts."""
    answers = f"{_DIRECTORY}/answers"
    trial.write("udp.py", _UDP_CLIENT)
    client = f"python3 -u {_DIRECTORY}/udp.py {trial.one.address}"
    succeed(trial.one, f"systemd-run --unit=udp -p StandardOutput=append:{answers} {client}")
    options = f"--start --stop-signal KILL -p 514:5514/udp -- python3 -c '{_UDP_SERVER}'"
    for command in (f"install shop echo {options}", "restart echo"):
        trial.gear(command)
        succeed(trial.one, f": >{answers}")
        retry(trial.one, f"test -s {answers}", 120)
    succeed(trial.one, "systemctl stop udp; gear delete echo")
    trial.log("a UDP client that keeps sending reaches a container after a start and a restart")


def update(trial: Trial) -> None:
    expect_in("migrated to 2", trial.gear("deploy shop/compose.yaml", "VERSION=2"))
    trial.expect_version(trial.one, 2)
    trial.check("the shop is updated")
    trial.refused("deploy shop/compose.yaml", "crashed.*was rolled back", "VERSION=3 WORKER=crash")
    trial.expect_version(trial.one, 2)
    trial.check("an update has failed, and was undone")
    succeed(trial.one, "podman image prune --force")
    expect_in("does not undo", trial.gear("deploy --rollback shop/compose.yaml"))
    trial.expect_version(trial.one, 1)
    expect_equal(trial.sql("TABLE migrations"), ["1", "2", "3"], "the migrations")
    trial.check("the shop is rolled back, after the images were pruned")


def move(trial: Trial) -> None:
    one = trial.host(trial.one)
    two = trial.host(trial.two)
    command = f"deploy shop/compose.yaml {one} {two} --move shop={two}"
    trial.refused(command, "(?s)back from.*was rolled back", "WORKER=crash")
    trial.check("a move has failed, and the data has come back")
    trial.gear(command)
    trial.database = f"{trial.host(trial.two)}/shop-db-1"
    trial.expect_version(trial.two, 1)
    fail(trial.one, "gear status shop-db-1", reason="there is no container")
    trial.check("the shop has moved to the other host")
    trial.two.reboot()
    trial.check("the shop is back after a reboot")


def restore(trial: Trial) -> None:
    before = set(trial.confirmed())
    trial.gear(f"backup {trial.database} rows.zip")
    trial.check("the database is saved")
    trial.gear(f"stop {trial.database}")
    succeed(trial.two, "podman system prune --all --force --volumes")
    trial.gear(f"start {trial.database}")
    trial.check("podman's prune has left the stopped database alone")
    succeed(trial.one, "systemctl stop client")
    trial.sql("DELETE FROM orders")
    trial.refused(f"restore {trial.database} rows.zip", "has files already")
    trial.gear(f"restore --replace {trial.database} rows.zip")
    lost = before.difference(trial.sql("SELECT id FROM orders"))
    expect(not lost, f"the restore lacks {len(lost)} of {len(before)} rows")
    trial.log(f"a restore has all {len(before)} rows from before its backup")
    trial.gear(f"deploy --remove shop/compose.yaml {trial.host(trial.two)}")


def worst_sequences(trial: Trial) -> None:
    one = trial.host(trial.one)
    two = trial.host(trial.two)

    def write(volume: str, prefix: str = "", worker: str = "") -> None:
        database = {
            "Name": "db",
            "Image": POSTGRES,
            "PublicPorts": [{"Internal": 5432}],
            "Volumes": [volume],
            "HealthCheck": {"Command": "pg_isready -h 127.0.0.1", "Timeout": 300},
        }
        web = {
            "Name": "web",
            "Image": "shop",
            "Command": ["python3", "/app.py", "web"],
            "Release": ["python3", "/app.py", "migrate"],
            "PublicPorts": [{"Internal": 8080, "External": shop.PORT}],
            "Links": [{"To": "db"}],
            "Environment": [{"Name": "DATABASE", "Value": "127.0.0.1"}],
        }
        crash = ["python3", "/app.py", "crash"]
        last = {"Name": worker, "Image": "shop", "Command": crash, "Links": [{"To": "web"}]}
        containers = [database, web, *([last] if worker else [])]
        trial.write(
            "app.json", json.dumps({"Name": "app", "IdPrefix": prefix, "Containers": containers})
        )

    write(f"orders:{DATA}")
    trial.gear(f"deploy app.json {one}")
    trial.database = "db-1"
    trial.start_client(1_000_000)
    trial.check("a second shop runs from a deployment file")
    write(f"orders:{DATA}", "new-")
    trial.gear(f"deploy app.json {two} {one}")
    trial.database = "new-db-1"
    trial.check("its containers are renamed")
    write(f"orders:{DATA}", "new-", "worker")
    trial.refused(f"deploy app.json {one} {two} --move new-db-1={two}", "was rolled back")
    trial.check("a move of the database is undone after it has served")
    write(f"orders:{DATA}", "new-")
    trial.gear(f"deploy --remove app.json {one}")
    trial.gear(f"deploy app.json {two} {one}")
    trial.check("it is removed, and deployed again with the other host first")


STEPS = (deploy, proxy, udp, update, move, restore, worst_sequences)
