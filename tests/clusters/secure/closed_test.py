"""An owner follows the guides, with a marked secret in each place that takes one.

A second machine, a viewer and an unprivileged user then find no marker and no unpublished port.
"""

import httpx
import pytest

from services.lib import omaha
from services.update_server.api.testkit import Api, eventually
from services.update_server.testkit import publish, running, signed_repository
from tests.clusters.secure import provisioned
from tests.containers.gear_application import BUILDER_IMAGE
from tests.harness.scenario.shell import PODMAN_SETUP, output, retry, succeed
from tools.lab import Lab

pytestmark = pytest.mark.time_limit(1800)

MARKER = "marked-secret"
PATTERN = "marked[-]secret"
"""It matches the marker, but not the command that searches for it."""
SERVER = """
podman build --quiet --tag server --file - /var/empty <<END
FROM localhost/python
STOPSIGNAL SIGKILL
CMD ["sh", "-c", "python3 -m http.server 6379 & exec python3 -m http.server 80"]
END
"""
PODMAN = f"""
mkdir -p /etc/containers/systemd
cat >/etc/containers/systemd/web.container <<END
[Container]
Image=localhost/server
PublishPort=8080:80
Secret=db-password,type=env,target=POSTGRES_PASSWORD
END
printf {MARKER}-podman | podman secret create db-password -
systemctl daemon-reload
systemctl start web
podman network create back
podman run --detach --network back --name plain localhost/server
"""
GEAR = f"""
gear install localhost/server cache -p 6379:127.0.0.1:6379 --start PASSWORD={MARKER}-gear
mkdir -m 700 /srv/shop; cd /srv/shop
echo PASSWORD={MARKER}-compose >.env
echo 'services: {{db: {{image: localhost/server, environment: [PASSWORD]}}}}' >compose.yaml
gear deploy compose.yaml
"""
FLEET = f"""
fleetctl run --name api --image localhost/server -e DB_PASSWORD={MARKER}-fleet
fleetctl user add bob --role viewer --output /root/bob
"""
UPDATE_CONF = f"""
cat >/root/config.yaml <<END
#cloud-config
write_files:
  - path: /etc/coreos/update.conf
    content: |
      DOWNLOAD_USER=machines
      DOWNLOAD_PASSWORD={MARKER}-download
      SERVER=disabled
END
coreos-cloudinit --from-file /root/config.yaml
"""


@pytest.fixture(scope="module")
def cluster(way):
    with Lab(way) as lab:
        cluster = provisioned.start(lab, members=1, workers=0, agent_ttl=120)
        (member,) = cluster.members
        for script in (PODMAN_SETUP + BUILDER_IMAGE, SERVER, PODMAN, GEAR, UPDATE_CONF):
            # The lab logs the command that it runs, but not its input.
            succeed(member, "mkdir -p /var/empty; cat >/root/step; sh -e /root/step", script)
        cluster.admin("sh -e", FLEET)
        retry(member, "podman ps --quiet | wc -l | grep -x 5")
        yield cluster


def test_the_containers_have_their_secrets(cluster):
    script = "for id in $(podman ps --quiet); do podman exec $id sh -c export; done"
    variables = output(cluster.members[0], script)
    for place in ("podman", "gear", "compose", "fleet"):
        assert f"{MARKER}-{place}" in variables


def test_a_neighbour_with_a_route_reaches_only_the_published_port(cluster):
    member, neighbour = cluster.members[0], cluster.workstation
    template = "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}"
    addresses = output(member, f"podman inspect -f '{template}' $(podman ps -q)").split()
    private = [f"{address}:{port}" for address in addresses for port in (80, 6379)]
    curl = "curl -so /dev/null --max-time 3"
    for target in private:
        retry(member, f"{curl} {target}")
    for address in addresses:
        succeed(neighbour, f"ip route add {address} via {member.address}")
    retry(neighbour, f"{curl} {member.address}:8080")
    targets = " ".join([*private, f"{member.address}:6379"])
    script = f"for target in {targets}; do {curl} $target && echo $target & done; wait"
    assert (len(addresses), output(neighbour, script)) == (5, "")


def test_an_unprivileged_user_finds_no_marker(cluster):
    search = f"""
grep -rlsaE -D skip '{PATTERN}' /etc /run /var /srv/ /tmp /proc/[0-9]*/cmdline /proc/[0-9]*/environ
systemctl show '*' | grep -E '{PATTERN}'
true
"""
    script = "useradd guest; runuser -u guest -- sh"
    assert output(cluster.members[0], script, search) == ""


def test_the_journal_has_no_marker(cluster):
    script = f"journalctl --output=export | grep -aE '{PATTERN}' || true"
    assert output(cluster.members[0], script) == ""


def test_a_viewer_finds_no_marker(cluster):
    script = """
. /root/bob/env
fleetctl cat api
curl -fsS --cacert $FLEETCTL_CA_FILE --cert $FLEETCTL_CERT_FILE --key $FLEETCTL_KEY_FILE \
    $FLEETCTL_ENDPOINT/fleet/v1/units
"""
    seen = succeed(cluster.workstation, script)
    assert seen.count("localhost/server") >= 2
    assert MARKER not in seen


def test_a_backup_is_encrypted(cluster):
    cluster.admin("fleetctl backup save /root/cluster.backup")
    script = "(zcat -f /root/cluster.backup; tar -xOf /root/cluster.backup) 2>&1 | grep -acE"
    assert cluster.admin(f"{script} '{PATTERN}|PRIVATE KEY|api.service' || true") == "0"


def test_a_stranger_gets_no_file_and_no_lock_and_cannot_stop_a_rollout(tmp_path):
    repository = signed_repository(tmp_path, "1.0.0")
    publish(repository, "2.0.0")
    files = repository.store.directory
    file = next(path for path in (files / "targets/alpha").rglob("*") if path.is_file())
    with (
        running(tmp_path, repository=files) as server,
        httpx.Client(base_url=server.url, trust_env=False) as http,
    ):
        api, group = Api(http, server.token), "apps/os/groups/alpha"
        eventually(lambda: api("GET", group)["channel_version"] == "2.0.0")
        rollout = api("POST", f"{group}/rollouts", {"version": "2.0.0"})["id"]
        rollback = omaha.Event.of(omaha.EventKind.ROLLED_BACK, "2.0.0")
        app = omaha.AppRequest(omaha.OS_APP_ID, "1.0.0", "alpha", "stranger", events=(rollback,))
        http.post("/v1/update/", content=omaha.render_request(omaha.Request((app,))))
        state = api("GET", f"rollouts/{rollout}")["state"]
        api("PATCH", group, {"require_credential": True})
        body = {"client_params": {"id": "stranger", "group": "default"}}
        lock = http.post("/v1/pre-reboot", json=body, headers={"fleet-lock-protocol": "true"})
        download = http.get(f"/repository/{file.relative_to(files)}")
    assert (state, lock.status_code, download.status_code) == ("running", 401, 401)
