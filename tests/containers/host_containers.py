"""Containers on one machine, as its owner would use them.

The parts are verified images, rkt's unit files, systemd-nspawn, and the first CoreOS tutorial. Each
is a function that takes a booted system, raises ScenarioError if a step fails, and leaves nothing
running. They need `images(system)`, which serves signed images on the system's loopback interface.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.compatibility.manuals import Step
from tests.harness.mocks import registry, signed_images
from tests.harness.scenario import expect
from tools.lab import System

Log = Callable[[str], None]

_PORT = 5041
_REGISTRY = f"127.0.0.1:{_PORT}"
_WORK = "/var/lib/host-containers"
_LAYER = f"""\
mkdir -p {_WORK} && cd / && tar -cf {_WORK}/base.tar bin lib lib64 usr/lib/os-release \\
  usr/bin/sh usr/bin/dash usr/bin/cat usr/bin/echo usr/bin/sleep usr/bin/true \\
  usr/lib64/ld-linux-x86-64.so.2 usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2 \\
  usr/lib/x86_64-linux-gnu/libc.so.6 && cat {_WORK}/base.tar"""
_SERVE = f"""\
set -e
cat >{_WORK}/content.json
grep -q pids /sys/fs/cgroup/cgroup.controllers || {{
  mkdir -p /etc/containers/containers.conf.d
  printf '[containers]\\npids_limit=0\\n' >/etc/containers/containers.conf.d/50-host.conf
}}
printf '[[registry]]\\nlocation = "{_REGISTRY}"\\ninsecure = true\\n' \\
  >/etc/containers/registries.conf.d/50-host-containers.conf
systemd-run --quiet --collect --unit=signed-images \\
  python3 {_WORK}/registry.py {_PORT} {_WORK}/content.json
cd {_WORK}
curl -fs --retry 120 --retry-delay 1 --retry-connrefused --remote-name-all \\
  'http://{_REGISTRY}/files/{{cosign.pub,gpg.asc,hello.aci,hello.aci.asc}}'"""
_STOP = f"""\
systemctl stop signed-images
podman images --format '{{{{.Repository}}}}:{{{{.Tag}}}}' | grep '^{_REGISTRY}/' |
  xargs -r podman rmi
rm -rf {_WORK} /etc/containers/registries.conf.d/50-host-containers.conf"""
_RKT_UNIT = f"""\
[Service]
Slice=machine.slice
Environment=GREETING=inherited
ExecStartPre=-/usr/bin/rkt rm --uuid-file=/run/pod.uuid
ExecStartPre=/usr/bin/rkt fetch --insecure-options=image docker://{_REGISTRY}/open/base
ExecStart=/usr/bin/rkt run --insecure-options=image --uuid-file-save=/run/pod.uuid --inherit-env \\
  --volume shared,kind=empty --mount volume=shared,target=/shared --port=80-tcp:8041 \\
  docker://{_REGISTRY}/open/base --name=writer --exec=/bin/sh -- \\
    -c 'echo $$GREETING >/shared/file; exec sleep infinity' --- \\
  docker://{_REGISTRY}/gpg/unsigned --name=reader --exec=/bin/sh -- \\
    -c 'until cat /shared/file 2>/dev/null; do sleep 1; done; exec sleep infinity'
ExecStopPost=/usr/bin/rkt gc --mark-only
KillMode=mixed
Type=notify
TimeoutStartSec=0
"""
_HELLO = """\
[Unit]
Description=My Service
After=docker.service

[Service]
Restart=always
ExecStart=/usr/bin/docker run busybox /bin/sh -c "while true; do echo Hello World; sleep 1; done"

[Install]
WantedBy=local.target
"""


def _logged(unit: str, text: str) -> str:
    return f"timeout 240 journalctl -b -u {unit} -f -n all | grep -m 1 ': {text}$'"


_TRUST = (
    Step(
        "pull before there is a policy", f"docker pull -q {_REGISTRY}/cosign/unsigned", "^[0-9a-f]"
    ),
    Step(
        "trust a sigstore key",
        f"gear trust --prefix {_REGISTRY}/cosign cosign.pub",
        r"/cosign +sigstore(?s:.*)Docker Engine ignores(?s:.*)still runs .*/cosign/unsigned",
    ),
    Step(
        "trust a GPG key",
        f"gear trust --prefix {_REGISTRY}/gpg --lookaside http://{_REGISTRY}/signatures gpg.asc",
        r"/gpg +gpg +[0-9A-F]{40}$",
    ),
    Step(
        "signed images run",
        f"docker run --rm {_REGISTRY}/cosign/signed echo sigstore\n"
        f"sudo podman run --rm {_REGISTRY}/gpg/signed echo gpg",
        r"^sigstore$(?s:.*)^gpg$",
    ),
    *(
        Step(f"{image} is refused", f"docker pull {_REGISTRY}/{image}", "Source image rejected")
        for image in ("cosign/forged", "gpg/forged", "gpg/unsigned", "open/base")
    ),
    Step(
        "gear refuses an unsigned image that is already stored",
        f"gear install {_REGISTRY}/cosign/unsigned refused",
        r"^error: the signature policy refuses \S+: it is not signed$",
    ),
    Step(
        "rkt cannot switch the policy off",
        f"sudo rkt run --insecure-options=image docker://{_REGISTRY}/open/base",
        "no key is trusted for it",
    ),
    Step(
        "removing the keys restores the policy",
        f"gear trust --remove --prefix {_REGISTRY}/gpg gpg.asc >/dev/null\n"
        f"gear trust --remove --prefix {_REGISTRY}/cosign",
        "^No signature policy is set",
    ),
)
_RKT = (
    Step("an ACI needs a trusted key", "sudo rkt run hello.aci; echo $?", r"no key(?s:.*)^254$"),
    Step(
        "a signed ACI runs, and its exit status passes through",
        "sudo rkt trust --prefix example.org --skip-fingerprint-review gpg.asc\n"
        "sudo rkt run --net=host --volume data,kind=host,source=$PWD hello.aci -- 7; echo $?",
        r"^hello from /data\n7$",
    ),
    Step(
        "a unit runs a pod of two apps",
        f"sudo systemctl start pod && {_logged('pod', 'inherited')}\nrkt list",
        r"^\w{8}\s+writer\s+\S+\s+running\s.*default:ip4=10\.(?s:.*)^\s+reader",
        ("/run/systemd/system/pod.service", _RKT_UNIT),
    ),
    Step(
        "enter an app",
        "sudo rkt enter --app=reader $(cat /run/pod.uuid) /bin/cat /shared/file",
        "^inherited$",
    ),
    Step(
        "the unit stops cleanly",
        "sudo systemctl stop pod\nsystemctl is-failed pod\nrkt status --uuid-file=/run/pod.uuid",
        r"^inactive\nstate=exited garbage$(?s:.*)^exited=true$",
    ),
    Step(
        "collect the garbage",
        "sudo rkt gc --grace-period=0s && sudo rkt image gc --grace-period=0s\n"
        "sudo rm -r /etc/rkt/trustedkeys/prefix.d/example.org /run/systemd/system/pod.service\n"
        "echo left: $(rkt list --no-legend; docker ps -aq --filter name=^rkt-)",
        "^left:$",
    ),
)
_NSPAWN = (
    Step(
        "import a tree",
        "sudo importctl -q --class=machine import-tar base.tar tree && machinectl list-images",
        r"^tree +directory",
    ),
    Step(
        "run a command in it", "sudo systemd-nspawn -q --pipe -M tree /bin/echo inside", "^inside$"
    ),
    Step(
        "run it as a machine",
        "sudo machinectl start tree && machinectl list",
        r"^tree +container +systemd-nspawn",
        (
            "/run/systemd/nspawn/tree.nspawn",
            "[Exec]\nBoot=no\nProcessTwo=yes\nParameters=/bin/sleep infinity\nPrivateUsers=no\n",
        ),
    ),
    Step(
        "remove it",
        "sudo systemctl stop systemd-nspawn@tree\nsudo systemctl reset-failed 'systemd-nspawn@*'\n"
        "sudo rm /run/systemd/nspawn/tree.nspawn\nsudo machinectl remove tree && echo removed",
        "^removed$",
    ),
)
_HELLO_IS_LOGGED = Step("the unit logs", _logged("hello.service", "Hello World"), "Hello World$")
_START_TUTORIAL = (
    Step(
        "enable the unit",
        f"sudo podman image exists busybox || {{ docker pull -q {_REGISTRY}/open/base &&\n"
        f"  docker tag {_REGISTRY}/open/base docker.io/library/busybox; }}\n"
        "sudo systemctl restart local-enable.service && echo enabled",
        "^enabled$",
        ("/media/state/units/hello.service", _HELLO),
    ),
    _HELLO_IS_LOGGED,
)
_END_TUTORIAL = Step(
    "remove the unit",
    "sudo rm /media/state/units/hello.service\nsudo systemctl restart local-enable.service\n"
    "sudo systemctl stop --no-block hello.service\n"
    "docker ps -a --no-trunc | awk '/while true; do echo Hello World/ { print $1 }' |\n"
    "  xargs -r docker rm -ft 0\n"
    "sudo systemctl stop hello.service; sudo systemctl reset-failed hello.service\n"
    "systemctl is-enabled hello.service",
    "^not-found$",
)


def _content(layer: bytes) -> registry.Content:
    content = registry.Content()
    cosign = signed_images.SigstoreKey("team")
    gpg = signed_images.GpgKey("team")
    content.add("open/base", layer, ExposedPorts={"80/tcp": {}})
    for kind in ("cosign", "gpg"):
        content.add(f"{kind}/unsigned", layer, Labels={"name": f"{kind}/unsigned"})
        for image, signer in ((f"{kind}/signed", "team"), (f"{kind}/forged", "stranger")):
            digest = content.add(image, layer, Labels={"name": image})
            name = f"{_REGISTRY}/{image}"
            if kind == "cosign":
                signed = signed_images.SigstoreKey(signer).image_signature(name, digest)
                content.attach(image, digest, *signed)
            else:
                signature = signed_images.GpgKey(signer).image_signature(f"{name}:latest", digest)
                path = f"/signatures/{image}@{digest.replace(':', '=')}/signature-1"
                content.add_file(path, signature)
    app = {
        "exec": ["/bin/sh", "-c", 'echo "$WORD from $PWD"; [ -f gpg.asc ] && exit "$1"', "sh"],
        "user": "0",
        "group": "0",
        "workingDirectory": "/data",
        "environment": [{"name": "WORD", "value": "hello"}],
        "mountPoints": [{"name": "data", "path": "/data", "readOnly": True}],
    }
    aci = signed_images.aci("example.org/hello", signed_images.as_rootfs(layer), app=app)
    content.add_file("/files/hello.aci", aci)
    content.add_file("/files/hello.aci.asc", gpg.detached_signature(aci))
    content.add_file("/files/cosign.pub", cosign.public)
    content.add_file("/files/gpg.asc", gpg.public)
    return content


@contextmanager
def images(system: System) -> Iterator[None]:
    """Serve images that are made of the system's own files, until the block ends or it reboots."""
    layer = system.run(_LAYER).stdout
    system.run(f"cat >{_WORK}/registry.py", stdin=Path(registry.__file__).read_bytes())
    system.run(_SERVE, stdin=_content(layer).dump())
    try:
        yield
    finally:
        system.run(_STOP, check=False)


def _run(system: System, log: Log, steps: Iterable[Step]) -> None:
    for step in steps:
        passed, output = step.run(system, f"[ ! -d {_WORK} ] || cd {_WORK}\n")
        expect(passed, f"{step.description}: expected {step.expected!r}, got:\n{output}")
        log(f"ok    {step.description}")


def verified_images(system: System, log: Log) -> None:
    """Signatures of both kinds are accepted and refused. The policy is removed afterwards."""
    _run(system, log, _TRUST)


def rkt_units(system: System, log: Log) -> None:
    _run(system, log, _RKT)


def containers_by_hand(system: System, log: Log) -> None:
    _run(system, log, _NSPAWN)


def start_tutorial(system: System, log: Log) -> None:
    """Start hello.service. It keeps running, so that the caller can reboot or update the system."""
    _run(system, log, _START_TUTORIAL)


def finish_tutorial(system: System, log: Log) -> None:
    """Check that hello.service has logged in this boot, and remove it. This needs no `images`."""
    _run(system, log, (_HELLO_IS_LOGGED, _END_TUTORIAL))


def run(system: System, log: Log, *, nspawn: bool = True) -> None:
    """Run every part, or all but that with systemd-nspawn. This reboots the system once."""
    with images(system):
        verified_images(system, log)
        rkt_units(system, log)
        if nspawn:
            containers_by_hand(system, log)
        start_tutorial(system, log)
    system.reboot()
    finish_tutorial(system, log)
