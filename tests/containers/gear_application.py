"""A web application and its database on two machines: built from Git, deployed, linked and moved.

This scenario tests gear, Strake's tool for deploying containers. A *link* makes an address inside a
container lead to another container: the web application connects to 127.0.0.1:5432, wherever its
database runs.

Each step is a function that raises ScenarioError. `prepare` and `deploy` come first, and `check`
works at any time afterwards, also after a reboot or an OS update.
"""

import json
import shlex
from collections.abc import Callable
from dataclasses import dataclass

from tests.clusters.cluster import share_ssh_key
from tests.harness.mocks import git_server
from tests.harness.scenario import expect_in
from tests.harness.scenario.shell import PODMAN_SETUP, fail, retry, succeed
from tools.lab import System

DIRECTORY = "/var/lib/shop"
WEB_PORT = 8080
_LINK = "127.0.0.1:5432"

BUILDER_IMAGE = r"""
library=$(python3 -c 'import os; print(os.path.dirname(os.__file__))')
programs=$(for name in sh cat cp ls mkdir rm sleep tar python3; do echo /usr/bin/$name; done)
shared=$(ldd $programs | sed -n 's|.*=> \(/[^ ]*\).*|\1|p' | sed 's|^/lib|/usr/lib|' | sort -u)
root=$(mktemp -d -p /var/tmp)
cp -a /bin /lib /lib64 $root
cp -pRL --parents $programs $shared /usr/lib64 $root
cp -a --parents $library $root
chmod 755 $root
mkdir -m 1777 $root/tmp
tar -C $root -c . | podman import --quiet --change ENV=PATH=/usr/bin - localhost/python
rm -r $root
"""
"""A script that makes the image `python` from the machine's own files."""

_DATABASE = """\
import signal, socket, sys
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
server = socket.create_server(("", 5432))
while True:
    connection, _ = server.accept()
    with connection, open("/data/orders", "ab+") as orders:
        try:
            orders.write(connection.makefile("rb").read())
            orders.seek(0)
            connection.sendall(orders.read())
        except OSError:
            pass
"""
_WEB = """\
import signal, socket, sys
signal.signal(signal.SIGTERM, lambda *_: sys.exit())

def orders(new):
    with socket.create_connection(("127.0.0.1", 5432), 5) as database:
        database.sendall(new)
        database.shutdown(socket.SHUT_WR)
        return database.makefile("rb").read()

orders(b"")  # The link works from the first instruction on.
server = socket.create_server(("", 8080))
while True:
    connection, _ = server.accept()
    with connection:
        try:
            query = connection.recv(4096).partition(b" HTTP/")[0].partition(b"?")[2]
            body = b"version {version}:" + orders(query)
            connection.sendall(b"HTTP/1.0 {status} OK\\r\\n\\r\\n" + body)
        except OSError:
            pass
"""


@dataclass
class Application:
    """The deployment. gear's commands run on `front`, which also has the web container."""

    front: System
    back: System
    version: int = 0
    """The version that should be running."""

    @property
    def hosts(self) -> str:
        return f"core@{self.front.address} core@{self.back.address}"

    def gear(self, arguments: str) -> str:
        return succeed(self.front, f"cd {DIRECTORY}; gear {arguments}")

    def refused(self, arguments: str, reason: str) -> None:
        expect_in(reason, fail(self.front, f"cd {DIRECTORY}; gear {arguments}"))


def prepare(front: System, back: System) -> Application:
    """Set up ssh between the machines, a Git server and a builder image."""
    share_ssh_key((front, back))
    for system in (front, back):
        known_hosts = "cat /root/.fleetctl/known_hosts >>/root/.ssh/known_hosts"
        succeed(system, f"{PODMAN_SETUP}\n{known_hosts}\nmkdir -p {DIRECTORY}")
    succeed(front, BUILDER_IMAGE)
    git_server.start(front.run)
    return Application(front, back)


def deploy(app: Application) -> None:
    """Build both images on one machine, deploy them to two, and place an order."""
    _build(app, "database", "database:1", _DATABASE)
    _release(app, 1)
    app.gear(f"deploy shop.json {app.hosts}")
    app.version = 1
    retry(app.front, f"curl -fsS -m 20 'http://{app.front.address}:{WEB_PORT}/?tea'")
    succeed(app.back, "systemctl is-active ctr-db-1")
    check(app)


def check(app: Application) -> None:
    """The right version answers with the order from its database."""
    url = f"http://{app.front.address}:{WEB_PORT}/"
    expect_in(f"version {app.version}:tea", retry(app.back, f"curl -fsS -m 20 {url}"))


def repeat(app: Application) -> None:
    """The original file changes nothing when it is deployed from the other machine."""
    text = succeed(app.front, f"cat {DIRECTORY}/shop.json")
    command = (
        f"cd {DIRECTORY}; cat >shop.json; gear deploy shop.json core@{app.front.address} localhost"
    )
    expect_in("Nothing to change", succeed(app.back, command, text))
    expect_in(f"{_LINK} -> ", app.gear("link web-1"))


def update(app: Application) -> None:
    """A new commit replaces the web container, and leaves the database alone."""
    started = "systemctl show --value -p InvocationID ctr-db-1"
    before = succeed(app.back, started)
    _release(app, 2)
    expect_in("update web-1", app.gear(f"deploy shop.json {app.hosts}"))
    expect_in(before, succeed(app.back, started))
    app.version = 2
    check(app)


def bad_update(app: Application) -> None:
    """Deploy a version that fails its health check, and roll it back on request.

    gear does not roll it back by itself, because it may already have changed the database.
    """
    _release(app, 3, status=500)
    app.refused(f"deploy shop.json {app.hosts}", "go back: gear deploy --rollback shop.json")
    app.gear(f"deploy --rollback shop.json {app.hosts}")
    check(app)


def roll_back(app: Application) -> None:
    """The previous version returns on request, although its tag now names another image."""
    app.gear(f"deploy --rollback shop.json {app.hosts}")
    app.version = 1
    check(app)


def move_database(app: Application) -> None:
    """Without its host in the list, the database moves with its data, and the link follows."""
    _release(app, app.version)
    expect_in("move db-1", app.gear(f"deploy shop.json core@{app.front.address}"))
    fail(app.back, "systemctl is-active ctr-db-1")
    check(app)


def isolated(app: Application) -> None:
    """A container in its own user namespace has its link, its volume and its exact variables."""
    value = 'x "y" %n $HOME\nline two'
    link = f"5432:{app.front.address}:{WEB_PORT}"
    variable = shlex.quote(f"A={value}")
    app.gear(f"install database:1 guest --isolate --start -v /data -n {link} {variable}")
    inside = "podman exec ctr-guest sh -c"
    expect_in(
        f"[{value}]", succeed(app.front, f"""{inside} 'printf "[%s]" "$A" >/data/a; cat /data/a'""")
    )
    fail(app.front, f"{inside} 'cat /proc/self/uid_map' | grep -E '^ *0 +0 '")
    app.refused("link -n 5432:unknown.invalid:5432 guest", "the name cannot be resolved")
    app.gear("link guest")
    app.gear("delete --volumes guest")


def run(front: System, back: System, log: Callable[[str], object], *, short: bool = False) -> None:
    """Run all steps, or with `short` only those that deploy and move."""
    app = prepare(front, back)
    deploy(app)
    log("a web application and its database are built from Git, deployed and linked")
    if not short:
        repeat(app)
        log("the same file changes nothing when the other machine deploys it")
        update(app)
        log("a new commit has replaced the web container, and only that")
        front.reboot()
        check(app)
        log("the application and its link are back after a reboot")
        git_server.start(front.run)
        roll_back(app)
        log("the deployment is rolled back on request")
        bad_update(app)
        log("an unhealthy version was reported, and rolled back on request")
        isolated(app)
        log("an isolated container has its link, its volume and its variables")
    move_database(app)
    log("the database has moved with its data, and the link has followed")


def run_isolated(system: System) -> None:
    """Run only the step with an isolated container, on one system."""
    app = prepare(system, system)
    _build(app, "database", "database:1", _DATABASE)
    app.gear(f"install database:1 linked --start -v /data -p 5432:{WEB_PORT}")
    retry(system, f"bash -c 'exec 3<>/dev/tcp/{system.address}/{WEB_PORT}'")
    isolated(app)


def _build(app: Application, name: str, tag: str, program: str) -> None:
    git_server.commit(app.front.run, f"{name}.git", {"app.py": program})
    app.gear(f"build http://127.0.0.1:{git_server.PORT}/{name}.git python {tag}")


def _release(app: Application, version: int, status: int = 200) -> None:
    """Build a version of the web application as `web:latest`, and write the deployment file."""
    _build(app, "web", "web", _WEB.format(version=version, status=status))
    web = {
        "Name": "web",
        "Image": "web",
        "PublicPorts": [{"Internal": 8080, "External": WEB_PORT}],
        "Links": [{"To": "db"}],
        "HealthCheck": {"Path": "/", "Timeout": 120 if status == 200 else 15},
    }
    database = {
        "Name": "db",
        "Image": "database:1",
        "PublicPorts": [{"Internal": 5432}],
        "Volumes": ["/data"],
        "HealthCheck": {"Port": 5432, "Timeout": 120},
    }
    text = json.dumps({"Containers": [web, database]}, indent=2)
    succeed(app.front, f"cat >{DIRECTORY}/shop.json", text)
