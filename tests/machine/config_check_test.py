"""`config check` against the real image: its inventory, its programs and the real applier."""

import json
import shlex
from collections.abc import Iterator

import pytest

from services.config.desired import Level
from services.config.predict import scan, sshd
from services.config.predict import testkit as kit
from services.config.predict.inventory import Inventory
from tests.plugins.outputs import built
from tools.lab import Backend, Lab, System
from tools.vm import Credential

SEEDS = range(100)

APPLY_EACH = """
import json, os, subprocess, sys
from services.config import butane, cloudconfig
from services.config.machine import LocalMachine
from services.config.provision import Provisioner
from services.config.sources.metadata import Metadata
from services.lib import proc
from services.lib.systemd import systemctl

FRESH = '''set -e
mount --make-rprivate /
mount -t tmpfs none /tmp
cp -a /run/fresh/etc /run/fresh/var /tmp
for name in etc var var/mnt; do mount --bind /tmp/$name /${name#var/}; done
mount -t tmpfs none /run'''

OFFLINE = {"SYSTEMD_OFFLINE": "1"}  # systemctl enables units, and starts none
os.environ.update(OFFLINE)
systemctl.run = lambda *words, **options: proc.run(["systemctl", *words], env=OFFLINE, **options)
for text in json.load(sys.stdin):
    if os.fork() == 0:
        os.unshare(os.CLONE_NEWNS | os.CLONE_NEWUTS)
        subprocess.run(["sh", "-c", FRESH], check=True)
        provisioner = Provisioner(LocalMachine(), lambda _: None)
        provisioner.apply_user_data(Metadata("test", text.encode()))
        print(json.dumps([provisioner.report.outcome, provisioner.report.problems]), flush=True)
        os._exit(0)
    assert os.wait()[1] == 0, text
"""
"""Provisions a throwaway copy of the fresh machine with each config, and prints the outcomes."""

RESTARTING = "systemctl show -P NRestarts etcd | grep -q '[1-9]'"
FAULTY = kit.butane(
    users=[{"name": "zed", "shell": "/bin/zsh", "ssh_authorized_keys": [kit.KEY]}],
    files=[kit.file("/etc/systemd/user-preset/a.preset", "enable podman-auto-update.timer\n")],
    units=[
        kit.unit("fine.service", "[Service]\nExecStart=sleep infinity\n"),
        kit.unit("once.service", "[Service]\nExecStart=sh -c 'echo no luck; exit 3'\n"),
        {
            "name": "etcd2.service",
            "enabled": True,
            "dropins": [
                {
                    "name": "a.conf",
                    "contents": "[Service]\n"
                    "Environment=ETCD_LISTEN_CLIENT_URLS=http://172.17.0.1:2379\n"
                    "Environment=ETCD_ADVERTISE_CLIENT_URLS=http://172.17.0.1:2379\n",
                }
            ],
        },
    ],
)


@pytest.fixture(scope="module")
def lab(way: Backend) -> Iterator[Lab]:
    with Lab(way) as running:
        yield running


@pytest.fixture(scope="module")
def fresh(lab: Lab) -> System:
    system = lab.start("fresh")
    system.run("mkdir /run/fresh && cp -a /etc /var /run/fresh && rm -rf /run/fresh/var/log/*/*")
    return system


def test_the_inventory_matches_the_image() -> None:
    actual = scan.scan(built("os/rootfs:tree", "root.tar", "STRAKE_TREE_DIR") / "root.tar")
    actual, recorded = Inventory.loads(actual.dumps()), Inventory.loads(kit.INVENTORY.read_text())
    stale = sorted({*actual.without(recorded).nodes, *recorded.without(actual).nodes})
    assert not stale, "run `./strake config inventory` and commit the result"


def test_check_and_the_machine_agree(fresh: System) -> None:
    configs = [kit.RandomConfig(seed).text() for seed in SEEDS]
    command = f"PYTHONPATH=/usr/lib/strake/python python3 -c {shlex.quote(APPLY_EACH)}"
    results = fresh.run(command, stdin=json.dumps(configs).encode(), timeout=900).text.splitlines()
    disagreements, clean = [], 0
    for seed, text, result in zip(SEEDS, configs, results, strict=True):
        outcome, problems = json.loads(result)
        checked = kit.check(text)
        clean += all(finding.level is Level.INFO for finding in checked.findings)
        predicted = (bool(checked.exit_status), not checked.summary)
        if predicted != (bool(problems), outcome in ("refused", "failed")):
            disagreements.append(f"seed {seed}:\n{text}{outcome}: {problems}\n{checked.lines()}")
    assert not disagreements, "\n\n".join(disagreements)
    assert len(configs) / 10 < clean < len(configs) * 0.9


def _accepted(system: System, command: str, texts: list[str]) -> list[bool]:
    """Return whether `command` succeeds for a file with each text."""
    each = f'printf "%s\\n" "$text" >/tmp/case; {command} /tmp/case >/dev/null 2>&1; echo $?'
    statuses = system.run(f"for text in {shlex.join(texts)}; do {each}; done").text.split()
    return [status == "0" for status in statuses]


@pytest.mark.parametrize(
    ("command", "cases"),
    [
        ("sshd -G -f", kit.SSHD_LINES),
        ("visudo -cf", kit.SUDOERS_LINES),
        ("ssh-keygen -lf", kit.KEY_LINES),
    ],
    ids=["sshd", "visudo", "ssh-keygen"],
)
def test_the_programs_accept_what_the_unit_tests_expect(
    fresh: System, command: str, cases: dict[str, bool]
) -> None:
    assert dict(zip(cases, _accepted(fresh, command, list(cases)), strict=True)) == cases


def test_check_knows_every_option_of_sshd(fresh: System) -> None:
    options = {line.split()[0] for line in fresh.run("sshd -G").text.splitlines()}
    assert options <= {keyword.lower() for keyword in sshd.KEYWORDS}


def test_status_names_lockouts_and_failing_units_on_every_boot(lab: Lab) -> None:
    system = lab.start("faulty", [Credential("strake.user-data", FAULTY.encode())])
    for is_first_boot in (True, False):
        if not is_first_boot:
            system.reboot()
        system.run(f"until {RESTARTING}; do sleep 0.5; done", timeout=120)
        status = system.run("strakectl config status").text
        assert status.splitlines()[0].endswith(", but 2 units are not working")
        assert "zed cannot log in: its shell /bin/zsh does not exist" in status
        assert "once.service has failed (exit status 3): no luck" in status
        assert "etcd2.service keeps restarting" in status
        assert "this machine has no address 172.17.0.1" in status
    assert system.run("systemctl --global is-enabled podman-auto-update.timer").text == "enabled\n"
    system.run("usermod --shell /bin/bash zed")
    assert "zed" not in system.run("strakectl config status").text
