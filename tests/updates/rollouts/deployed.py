"""The update server on plain Debian, as the manual deploys it: a unit, nginx and a container.

The lab has no network, so the package's dependencies are downloaded first, and a base image is made
of the host's own files.
"""

import io
import json
import os
import sys
import tarfile
from pathlib import Path

from release.contents.wheel.archive import Wheel
from release.repository import Repository
from release.signing.keys import KeyDirectory
from services.lib import omaha, proc
from tests.containers import plain_host
from tests.harness.programs import package_tree
from tests.harness.scenario import expect, expect_equal, expect_in
from tests.harness.scenario.context import Context
from tests.harness.scenario.shell import output, succeed
from tests.updates.rollouts.simulated import FIRST, publish_tiny
from tools.debian import fetch, lock
from tools.lab import System
from tools.workspace import repo_root, store_dir

EXAMPLES = Path("services/update_server/deploy")

_PUBLIC = "https://updates.example.org/updates"
_CURL = "curl -fsS --cacert /etc/ssl/updates.crt --resolve updates.example.org:443:127.0.0.1"
_STRAKE = "/opt/strake/bin/strake"
_UNPACK = "mkdir -p /var/tmp/files && tar -x --no-same-owner -C /var/tmp/files"
_INSTALL = f"""
set -e
mkdir -p /var/opt /etc/ssl/private
cd /var/tmp/files
chmod -R a+rX .
mv repository /var/opt/repository
cat /usr/share/ca-certificates/mozilla/*.crt >/etc/ssl/certs/ca-certificates.crt
python3 -m venv /opt/strake
/opt/strake/bin/pip install --quiet --no-compile --no-index --find-links . strake-*.whl
echo 'OPTIONS=--repository /var/opt/repository --public-url {_PUBLIC} --trusted-proxy 127.0.0.1' \\
    >/etc/update-server.env
cp update-server.service /etc/systemd/system/
systemctl enable --now update-server || {{ journalctl -u update-server >&2; exit 1; }}
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=updates \\
    -addext subjectAltName=DNS:updates.example.org \\
    -keyout /etc/ssl/private/updates.key -out /etc/ssl/updates.crt
mkdir -p /var/lib/nginx /var/log/nginx
echo 'user root; events {{}} http {{ include /var/tmp/files/nginx.conf; }}' >main.conf
systemd-run --quiet --property Type=forking /var/tmp/files/nginx -c /var/tmp/files/main.conf
"""
_RESTORE = f"""
set -e
{_STRAKE} run update-server backup /var/tmp/updates.db --data-dir /var/lib/update-server
systemctl stop update-server
{_STRAKE} run update-server restore /var/tmp/updates.db --data-dir /var/lib/update-server --replace
systemctl start update-server
"""
_CONTAINER = """
set -e
grep -q pids /sys/fs/cgroup/cgroup.controllers || {
    mkdir -p /etc/containers/containers.conf.d
    printf '[containers]\\npids_limit=0\\n' >/etc/containers/containers.conf.d/50-host.conf
}
cd /
tar -c bin lib lib64 etc/passwd etc/group usr/bin/sh usr/bin/dash usr/bin/install \\
    usr/bin/python3* usr/lib/python3* usr/lib64 usr/share/python-wheels etc/ssl/certs \\
    usr/lib/x86_64-linux-gnu/*.so* --no-recursion tmp | podman import --quiet - localhost/base
podman build --quiet --layers=false --network none --build-arg BASE=localhost/base \\
    --ulimit nofile=1024 --ulimit nproc=1024 --build-arg PIP_NO_INDEX=1 \\
    -t update-server /var/tmp/files
podman run -d --name update-server -p 8080:8000 -v update-server:/data \\
    -v /var/opt/repository:/repository:ro update-server
"""
_WAIT = "curl -fsS --retry 120 --retry-delay 2 --retry-all-errors http://{}:8080/healthz"


def run(context: Context, wheel: Wheel) -> None:
    """Boot the host in namespaces, and use each of the examples."""
    context.require_namespaces()
    root = context.work / "plain.tar"
    files = _gather(context.work, context.keys, wheel)
    locked = lock.load(repo_root() / "os/packages/packages.lock").packages
    # Wheels rely on the C++ library, which apt brings to every real host.
    packages = [each for each in locked if "plainhost" in each.sets or each.name == "libstdc++6"]
    plain_host.write_root(root, fetch.ensure(packages, store_dir(), None).values())
    with context.lab(context.namespaces(root)) as lab:
        host = lab.start("debian")
        host.run(_UNPACK, stdin=files)
        succeed(host, _INSTALL, timeout=900)
        log = output(host, "journalctl --unit update-server --output cat")
        expect("upd_" not in log, "the admin token is in the journal")
        token = output(host, "cat /var/lib/update-server/admin-token").strip()
        api = f"{_CURL} -H 'Authorization: Bearer {token}' -L"
        _check_proxy(host, api)
        context.log("the unit runs, and nginx serves it with TLS below a path")
        succeed(host, _RESTORE, timeout=900)
        group = json.loads(output(host, f"{api} {_PUBLIC}/api/v1/apps/os/groups/alpha"))
        expect_equal((group["machines"], group["paused"]), (1, True), "the restored group")
        context.log("a backup of the running unit is restored")
        succeed(host, _CONTAINER, timeout=900)
        succeed(host, _WAIT.format(host.address), timeout=900)
        expect_in(f'version="{FIRST}"', _check(host, f"http://{host.address}:8080"))
        expect("upd_" not in output(host, "podman logs update-server"), "the token is in the log")
        context.log("the container image builds, and its server offers the release")


def _gather(work: Path, keys: KeyDirectory, wheel: Wheel) -> bytes:
    """Return an archive of the wheels, the examples, nginx and a repository."""
    wheels = work / "wheels"
    wheels.mkdir()
    (wheels / wheel.name).write_bytes(wheel.data)
    options = ("--quiet", "--only-binary=:all:", "--python-version=3.13", "--dest", str(wheels))
    pip = (sys.executable, "-m", "pip")
    proc.run([*pip, "download", *options, wheels / wheel.name], env=os.environ)
    repository = Repository(work / "repository", keys)
    publish_tiny(repository, FIRST, work)
    buffer = io.BytesIO()
    nginx = package_tree("proxy") / "usr/sbin/nginx"
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path in (
            *wheels.iterdir(),
            *(repo_root() / EXAMPLES).iterdir(),
            nginx,
            work / "repository",
        ):
            archive.add(path, path.name)
    return buffer.getvalue()


def _check(host: System, url: str) -> str:
    app = omaha.AppRequest(omaha.OS_APP_ID, "1.0.0", "alpha", "m1", update_check=True)
    body = omaha.render_request(omaha.Request((app,))).decode()
    return output(host, f"{_CURL} --data-binary '{body}' {url}/v1/update/")


def _check_proxy(host: System, api: str) -> None:
    expect_equal(output(host, f"{_CURL} {_PUBLIC}/healthz").strip(), "ok", "the health")
    offer = omaha.parse_response(_check(host, _PUBLIC).encode()).apps[0].update_check
    assert offer is not None
    expect(offer.urls[0].startswith(f"{_PUBLIC}/repository/"), f"the offer names {offer.urls}")
    expect_in(str(FIRST), output(host, f"{_CURL} {offer.urls[0]}{offer.packages[0].name}"))
    expect_in('"alpha"', output(host, f"{api} {_PUBLIC}/api/v1/groups/"))
    expect_in("<script", output(host, f"{_CURL} {_PUBLIC}/"))
