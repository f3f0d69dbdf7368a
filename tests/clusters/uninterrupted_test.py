"""A cluster reboots all of its machines as it does for an update, and its services stay up.

Three machines run a service of two replicas, one of a single replica, one that needs two minutes to
get ready, and a job that is due every minute. They also run two databases from `fleetctl run`: one
has a `--volume`, and the other has only its image's `VOLUME`. A fourth machine takes no units. It
finds the services by DNS, writes rows to the databases, and hears from the job.
"""

import json
import time
from collections import Counter
from collections.abc import Sequence

import pytest

from services.lib.errors import StrakeError
from tests.clusters.cluster import fleet_config, start, wait_for_fleet
from tests.harness.scenario import wait_until
from tests.harness.scenario.shell import retry, succeed
from tools.lab import Backend, Lab, System

pytestmark = pytest.mark.time_limit(3600)

ROUNDS, ROUND_TIMEOUT_S, POLL_S = 2, 1200, 3
PORTS = {"web": 8080, "single": 8081, "slow": 8082}
DATABASES = {"db": 7000, "db-in-image": 7001}
SLOW_START_S = 120
REPORT_PORT, JOB_S = 9000, 20
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
SERVICE = """\
[Service]
ExecStart=/bin/sh -c 'sleep {delay}; exec python3 -m http.server -d /usr/lib/sysctl.d {port}'
StandardError=null
[X-Fleet]
Ports={port}
HealthCheck=curl -sS -o /dev/null http://$ADDRESS:{port}/
"""
JOB = f"""\
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'at=$$(date +%%s); sleep {JOB_S}; curl -fsS {{client}}:{REPORT_PORT}/$$at'
"""
TIMER = "[Timer]\nOnCalendar=minutely\nAccuracySec=1s\n[X-Fleet]\nMachineOf=job.service\n"
# The images have only symbolic links. Containers get their programs from the machine's /usr.
IMAGES = """
mkdir -p /srv/db
tar -C / -c bin lib lib64 | podman import -c STOPSIGNAL=9 - localhost/db
tar -C / -c bin lib lib64 | podman import -c STOPSIGNAL=9 -c VOLUME=/data - localhost/db-in-image
"""
DATABASE = """
import http.server, os

rows = open("/data/rows", "a+")

class Database(http.server.BaseHTTPRequestHandler):
    def do_PUT(self):
        print(self.path[1:], file=rows, flush=True)
        os.fsync(rows.fileno())
        self.do_GET()

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(open("/data/rows", "rb").read())

http.server.HTTPServer(("", 80), Database).serve_forever()
"""
# Each attempt resolves the name again, and tries only the first address.
CLIENT = f"""
import http.client, http.server, itertools, json, socket, threading, time

log = open("/run/client.log", "a", buffering=1)

def write(**fields):
    log.write(json.dumps(fields) + "\\n")

def request(name, port):
    errors = []
    while len(errors) < 2:
        try:
            address = socket.gethostbyname(name + ".cluster.internal")
            connection = http.client.HTTPConnection(address, port, timeout=10)
            connection.request("HEAD", "/")
            connection.getresponse()
            connection.close()
            break
        except (OSError, http.client.HTTPException) as error:
            errors.append(repr(error))
    write(service=name, time=time.time(), errors=errors)

def insert_rows(name, port):
    for row in itertools.count():
        time.sleep(1)
        try:
            connection = http.client.HTTPConnection(name + ".cluster.internal", port, timeout=5)
            connection.request("PUT", "/" + str(row))
            if connection.getresponse().status == 200:
                write(database=name, row=row)
        except (OSError, http.client.HTTPException):
            pass

for database in {DATABASES}.items():
    threading.Thread(target=insert_rows, args=database, daemon=True).start()

class Reports(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        write(began=int(self.path[1:]))
        self.send_response(204)
        self.end_headers()

server = http.server.HTTPServer(("", {REPORT_PORT}), Reports)
threading.Thread(target=server.serve_forever, daemon=True).start()
due = time.monotonic()
while True:
    for service in {PORTS}.items():
        threading.Thread(target=request, args=service).start()
    due += 0.1
    time.sleep(max(0, due - time.monotonic()))
"""


def output(system: System, command: str) -> str:
    """Return a command's output, or nothing while the system is rebooting."""
    try:
        return system.run(command, check=False, timeout=120).text.strip()
    except StrakeError:
        return ""


def deploy(client: System) -> None:
    files = {
        "web@.service": SERVICE.format(port=PORTS["web"], delay=4),
        "single.service": SERVICE.format(port=PORTS["single"], delay=4),
        "slow.service": SERVICE.format(port=PORTS["slow"], delay=SLOW_START_S),
        "database.py": DATABASE,
        "job.service": JOB.format(client=client.address),
        "job.timer": TIMER,
        "client.py": CLIENT,
    }
    for name, text in files.items():
        succeed(client, f"cat >/run/{name}", text)
    fleetctl = "cd /run; FLEETCTL_REQUEST_TIMEOUT=60 fleetctl"
    succeed(client, f"{fleetctl} cordon {client.address}; {fleetctl} start --no-block slow")
    succeed(client, f"{fleetctl} start web@1 web@2 single")
    for name, port in DATABASES.items():
        volumes = "--volume /usr:/usr:ro" + (" --volume /srv/db:/data" if name == "db" else "")
        run = f"{fleetctl} run --image localhost/{name} -p {port}:80 {volumes}"
        succeed(client, f'{run} -- python3 -c "$(cat /run/database.py)"')
    client.run(f"{fleetctl} start slow", timeout=3 * SLOW_START_S)
    for name in (*PORTS, *DATABASES):
        retry(client, f"getent hosts {name}.cluster.internal")
    succeed(client, "systemd-run python3 /run/client.py")
    succeed(client, f"{fleetctl} load job.service; {fleetctl} start job.timer")


def reboot_all(machines: Sequence[System]) -> None:
    """Ask all machines at once. The reboot lock makes them take turns."""
    boots = [succeed(machine, BOOT_ID).strip() for machine in machines]
    for machine in machines:
        succeed(machine, "locksmithctl send-need-reboot")
    for machine, boot in zip(machines, boots, strict=True):
        has_released = f'[ "$({BOOT_ID})" != {boot} ] && ls /var/lib/strake/locksmith && echo none'
        wait_until(
            lambda machine=machine, script=has_released: output(machine, script) == "none",
            f"{machine.name} reboots and releases the lock",
            ROUND_TIMEOUT_S,
            interval=POLL_S,
        )


def test_no_request_fails_no_row_is_lost_and_each_minute_has_one_run(way: Backend) -> None:
    with Lab(way) as lab:
        config = fleet_config(4, members=3, heartbeat_ms=500)
        *machines, client = systems = start(lab, 4, config, print).systems
        wait_for_fleet(systems)
        # Otherwise the scheduler would settle on the one machine that never reboots.
        succeed(client, "echo disable_engine=true | install -D /dev/stdin /etc/fleet/fleet.conf")
        succeed(client, "systemctl restart fleet")
        for machine in machines:
            succeed(machine, IMAGES)
        deploy(client)
        first_minute = int(time.time() // 60) + 1
        for _ in range(ROUNDS):
            reboot_all(machines)
        last_minute = int(time.time() // 60)

        def log() -> list[dict]:
            lines = succeed(client, "cat /run/client.log").splitlines()[:-1]
            return list(map(json.loads, lines))

        def minutes() -> Counter[int]:
            return Counter(entry["began"] // 60 for entry in log() if "began" in entry)

        wait_until(
            lambda: max(minutes(), default=0) >= last_minute, "the last run", interval=POLL_S
        )
        requests, runs = [entry for entry in log() if "service" in entry], minutes()
        places = succeed(client, "fleetctl list-units --no-legend --fields=unit,machine")
        confirmed = [(entry["database"], entry["row"]) for entry in log() if "row" in entry]
        stored = {
            (name, int(row))
            for name, port in DATABASES.items()
            for row in retry(client, f"curl -fsS {name}.cluster.internal:{port}").split()
        }
        succeed(client, "fleetctl health")
        cordoned = succeed(client, "fleetctl list-machines").count("cordoned")

    retried = [request for request in requests if request["errors"]]
    print(f"{len(requests)} requests, {len(retried)} retried; {runs.total()} runs\n{places}")
    print(f"confirmed rows: {Counter(name for name, _ in confirmed)}")
    assert [row for row in confirmed if row not in stored] == []
    assert {name for name, row in confirmed if row < 30} == DATABASES.keys()
    assert cordoned == 1  # Only the client.
    assert [request for request in retried if len(request["errors"]) > 1] == []
    assert len(requests) >= 10 * len(PORTS) * 60 * (last_minute - first_minute) > 0
    assert set(runs.values()) == {1}
    assert runs.keys() >= set(range(first_minute, last_minute + 1))
    assert len({line.split()[1] for line in places.splitlines() if line.startswith("web@")}) == 2
