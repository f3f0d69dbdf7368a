"""The commands of docs/containers/image-trust.md, with the real cosign, registry and podman.

All of them run in a network namespace that has only a loopback interface. There, the manual's
registry is an address of that interface.
"""

import re
import shlex
from pathlib import Path

import pytest

from tests.harness.cosign import cosign
from tests.harness.programs import package_tree
from tools.lab import Lab

MANUAL = (Path(__file__).resolve().parents[2] / "docs/containers/image-trust.md").read_text()
(GENERATE,) = re.findall(r"^cosign generate.*", MANUAL, re.MULTILINE)
(OFFLINE,) = re.findall(r"without the internet, add `(.*?)`", MANUAL)
TRUST = re.findall(r"^gear trust .*cosign\.pub.*", MANUAL, re.MULTILINE)[0]
SIGN = dict(re.findall(r"^# cosign (\d)\n(.*)", MANUAL, re.MULTILINE))
IMAGE = "registry.example.org/team/app:1"
SET_UP = """\
set -e
cd /var/signing
echo 127.0.0.1 registry.example.org >>/etc/hosts
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt \\
  -subj /CN=registry -addext subjectAltName=DNS:registry.example.org 2>/dev/null
install -D tls.crt /etc/containers/certs.d/registry.example.org/ca.crt
cat >registry.yml <<EOF
version: 0.1
storage: {filesystem: {rootdirectory: $PWD/data}}
http: {addr: "127.0.0.1:443", tls: {certificate: $PWD/tls.crt, key: $PWD/tls.key}}
EOF
systemd-run -q -u registry -p Type=exec -p PrivateNetwork=yes $PWD/registry serve $PWD/registry.yml
"""
WAIT = "curl -fs --retry 120 --retry-delay 1 --retry-connrefused https://registry.example.org/v2/"


def run(system, command, major="2", check=True):
    variables = f"PATH=/var/signing/{major}:$PATH COSIGN_PASSWORD= SSL_CERT_FILE=$PWD/tls.crt"
    enter = "nsenter --net --target $(systemctl show --value -p MainPID registry)"
    script = f"cd /var/signing && {variables} {enter} sh -ec {shlex.quote(command)} 2>&1"
    return system.run(script, check=check, timeout=600)


def set_up(system):
    registry = package_tree("registries") / "usr/bin/docker-registry"
    for name, path in {"2/cosign": cosign(2), "3/cosign": cosign(3), "registry": registry}.items():
        system.run(
            f"install -D /dev/stdin /var/signing/{name}", stdin=path.read_bytes(), timeout=600
        )
    system.run(SET_UP)
    assert run(system, "ip -brief link | cut -d ' ' -f 1").text.split() == ["lo"]
    run(system, f"{WAIT}\n{GENERATE}")


@pytest.fixture(scope="module")
def system(way):
    with Lab(way) as lab:
        set_up(system := lab.start("one"))
        yield system


def publish(system, text):
    """Push a new image with an index, as for several platforms, and trust the key."""
    run(
        system,
        f"""gear trust --remove --prefix registry.example.org/team || true
        echo {text} >file && tar -cf layer.tar file && podman import -q layer.tar localhost/part
        podman manifest create index && podman manifest add index containers-storage:localhost/part
        podman manifest push -q --rm index docker://{IMAGE} && podman rmi localhost/part
        {TRUST}""",
    )


@pytest.mark.parametrize("major", ["2", "3"])
def test_the_machine_accepts_what_is_signed_as_the_manual_says(system, major):
    publish(system, major)
    incomplete = re.sub(" --recursive" if major == "2" else r" --new-\S+", "", SIGN[major])
    run(system, f"{incomplete} {OFFLINE}", major)
    refused = run(system, f"gear install {IMAGE} app", check=False).text
    assert "it is not signed" in refused, refused
    options = re.findall(r"--(?!key)\S+", SIGN[major])
    assert all(option in refused for option in options), refused

    run(system, f"{SIGN[major]} {OFFLINE}", major)
    run(system, f"podman pull {IMAGE}\npodman rmi {IMAGE}")
