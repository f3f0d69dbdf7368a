"""With the real systemd and podman: which workloads count after a reboot, and how they stop."""

import json

import pytest

from tests.harness.scenario.shell import PODMAN_SETUP, SHELL_IMAGE, output, retry, succeed
from tests.updates.testkit_workloads import SLOW_STOP
from tools.lab import Lab

pytestmark = pytest.mark.time_limit(1200)

DIRECTORY = "/var/lib/strake/update/workloads"
NEW = "/etc/new-release"
"""While this file exists, the system behaves like a new release that has broken much."""
INSTALL = "[Install]\nWantedBy=multi-user.target\n"
SLEEP = "[Service]\nExecStart=sleep 9000\n"
BREAKS = f"[Service]\nExecStart=sh -c 'echo it is me; ! test -e {NEW} && exec sleep 9000'\n"
CRASHES = "test ! -e /host/new-release && sleep 9000"
AS_CORE = "systemd-run --quiet --user --machine=core@ --wait --pipe -p KillMode=process"
UNITS = {
    "good": SLEEP,
    "late": f"[Unit]\nAfter=multi-user.target\n{SLEEP}",
    "late-fails": f"[Unit]\nAfter=multi-user.target\n{BREAKS}",
    "after-good-mark": "[Unit]\nAfter=multi-user.target boot-complete.target\n"
    f"Wants=boot-complete.target\n{SLEEP}",
    "fails": BREAKS,
    "loops": f"{BREAKS}Restart=always\nRestartSec=2\n",
    "exits": f"[Service]\nExecStart=sh -c 'test -e {NEW} || exec sleep 9000'\n",
    "needs-helper": f"[Unit]\nRequires=t-helper.service\nAfter=t-helper.service\n{SLEEP}",
    "converts": f"{SLEEP}ExecStartPre=sh -c '! test -e {NEW} || sleep 150'\nTimeoutStartSec=1h\n",
    "boot-job": f"[Service]\nType=oneshot\nExecStart=test ! -e {NEW}\n",
    "good-boot-job": "[Service]\nType=oneshot\nExecStart=true\n",
    "finishes": f"[Service]\nExecStart=sh -c 'test -e {NEW} && exec sleep 40; sleep 9000'\n",
    "script": "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=podman run -d --replace"
    f" --name c-script --network=none --stop-timeout=1 -v /etc:/host:ro shell sh -c '{CRASHES}'\n",
    "was-failed": "[Service]\nExecStart=false\n",
    "was-looping": "[Service]\nExecStart=sh -c 'sleep 2; false'\nRestart=always\n",
    "was-stopped": BREAKS,
    "stopped-in-trial": SLEEP,
    "removed": SLEEP,
    "ignored": BREAKS,
}
AS_A_TRIAL = f"""[Unit]
DefaultDependencies=no
After=local-fs.target
Before=sysinit.target
ConditionPathExists={NEW}
[Service]
Type=oneshot
ExecStart=sed -i '/"version"/s/: .*/: "1.0.0",/' {DIRECTORY}/record.json
ExecStart=install -D /dev/null /run/strake/boot-count
[Install]
WantedBy=sysinit.target
"""
SET_UP = f"""
cd /etc/systemd/system
printf '[Service]\\nType=oneshot\\nExecStart=test ! -e {NEW}\\n' >t-helper.service
mkdir -p /etc/containers/systemd /etc/strake /srv/shared
cat >/etc/containers/systemd/t-quadlet.container <<END
[Container]
Image=localhost/shell
Exec=sleep 9000
StopTimeout=1
Network=none
{INSTALL}
END
echo 't-ignored  # It is known to be fragile.' >/etc/strake/health.ignore
ln -s /dev/null strake-fall-back.service
socket() {{
    printf '[Socket]\\nListenStream=/run/s-%s\\n[Install]\\nWantedBy=sockets.target' $1 >s-$1.socket
    printf '[Service]\\nExecStart=sh -c "%s"' "$2" >s-$1.service
    systemctl enable --now s-$1.socket
}}
socket good 'sleep 9000'
socket idles 'test -e {NEW} || sleep 9000'
socket fails 'test ! -e {NEW} && sleep 9000'
socket unused false
printf '{SLEEP}[Install]\\nWantedBy=getty.target' >left-behind.service
mkdir -p /srv/a-b /srv/dropped
printf 'tmpfs /srv/%s tmpfs nofail\\n' a-b dropped >>/etc/fstab
systemctl daemon-reload
systemctl enable --now left-behind
systemctl start s-good s-idles s-fails /var/srv/a-b /var/srv/dropped
systemctl enable $(ls t-*.service | grep -v ^t-helper)
systemctl start $(ls t-*.service | grep -v ^t-helper) t-quadlet
systemctl stop t-was-stopped
run() {{ podman run --detach --network=none --stop-timeout=1 -v /etc:/host:ro "$@"; }}
run --name c-good --restart=unless-stopped shell sleep 9000
run --name c-crashes --restart=always shell sh -c '{CRASHES}'
run --name c-sick --restart=always --health-interval=2s \\
    --health-cmd='test ! -e /host/new-release' shell sleep 9000
run --name c-stopped --restart=unless-stopped shell sleep 9000
run --name c-once shell sleep 9000
podman stop c-stopped
loginctl enable-linger core
systemctl start user@1000
systemctl --user --machine=core@ enable --now podman-restart
podman save --quiet shell >/var/tmp/shell.tar
{AS_CORE} podman load --quiet --input /var/tmp/shell.tar
run() {{ {AS_CORE} podman run --detach --network=none --stop-timeout=1 -v /etc:/host:ro "$@"; }}
run --name u-good --restart=unless-stopped shell sleep 9000
run --name u-crashes --restart=always shell sh -c '{CRASHES}'
"""
GENERATOR = "/etc/systemd/system-generators/systemd-fstab-generator"
BREAK = f"""
touch {NEW}
rm /etc/systemd/system/t-removed.service
sed -i /dropped/d /etc/fstab
mkdir -p $(dirname {GENERATOR})
ln -s /dev/null {GENERATOR}
ln -s /dev/null /etc/systemd/system/getty.target
"""


@pytest.fixture
def system(privileged_way):
    with Lab(privileged_way) as lab:
        system = lab.start("one")
        succeed(system, PODMAN_SETUP + SHELL_IMAGE)
        yield system
        print(system.run("journalctl -n 60 -t run-module -t stop-containers || :").text)


def failure(system):
    """Wait for this boot's check, and return its finding."""
    retry(system, "systemctl is-active basic.target")
    retry(system, "test -z $(systemctl show -P Job strake-workloads)", 600, interval=3)
    return json.loads(output(system, f"cat {DIRECTORY}/findings.json"))["failure"]


def test_only_what_ran_and_was_broken_by_the_release_counts(system):
    for name, text in UNITS.items():
        succeed(system, f"cat >/etc/systemd/system/t-{name}.service", text + INSTALL)
    succeed(system, "cat >/etc/systemd/system/t-trial.service", AS_A_TRIAL)
    succeed(system, f"{SET_UP}\nsystemctl start strake-workloads-record; sleep 35")
    succeed(system, BREAK)
    system.reboot()
    retry(system, "systemctl is-active t-stopped-in-trial && systemctl stop t-stopped-in-trial")
    causes = {entry["name"]: entry["cause"] for entry in failure(system)["causes"]}
    for name in ("c-crashes", "u-crashes"):
        assert causes.pop(name) in ("keeps restarting", "has exited with status 1")
    assert causes == {
        "t-fails.service": "has failed",
        "t-late-fails.service": "has failed",
        "s-fails.service": "has failed",
        "left-behind.service": "was not started",
        "var-srv-a\\x2db.mount": "was not loaded from /etc/fstab",
        "t-loops.service": "keeps restarting",
        "t-exits.service": "has exited",
        "t-needs-helper.service": "was not started, because a unit that it needs has failed",
        "t-boot-job.service": "has failed",
        "c-sick": "is not healthy",
        "c-script": "has exited with status 1",
    }
    assert "u-good" in output(system, f"{AS_CORE} podman ps")
    assert output(system, "systemctl is-active t-converts") == "active"
    assert output(system, "systemctl is-active s-good s-unused").split() == ["active", "inactive"]
    assert "it is me" in output(system, f"cat {DIRECTORY}/*.log")

    succeed(system, f"rm {GENERATOR} /etc/systemd/system/getty.target")
    version = output(system, ". /usr/lib/os-release; echo $VERSION_ID")
    succeed(system, f'rm {NEW}; sed -i \'s/"1.0.0"/"{version}"/\' {DIRECTORY}/record.json')
    system.reboot()
    assert failure(system)["blame"] == "release"
    assert output(system, f"ls {DIRECTORY}/record.json 2>/dev/null || :") == ""


def test_a_reboot_stops_containers_as_docker_stop_does(system):
    policies = ("always", "unless-stopped", "no")
    for policy in policies:
        options = f"--name {policy} --restart={policy} --network=none -v /srv/{policy}:/data"
        succeed(system, f"mkdir /srv/{policy}; docker run -d {options} shell sh -c '{SLOW_STOP}'")
    unit = "[Service]\nExecStop=docker stop unit\nExecStart=docker run --rm --network=none"
    unit += f" --name unit -v /srv/unit:/data shell sh -c '{SLOW_STOP.replace('$', '$$')}'\n"
    succeed(system, "mkdir /srv/unit; cat >/etc/systemd/system/t.service", unit)
    succeed(system, "systemctl start t")
    retry(system, "podman exec unit sleep 1")
    for count in (1, 2):
        system.reboot()
        succeed(system, "systemctl is-system-running --wait; sleep 1")
        assert output(system, "podman ps --format '{{.Names}}' | sort").split() == list(
            policies[:2]
        )
        saved = [output(system, f"cat /srv/{name}/log").count("saved") for name in policies]
        assert saved == [count, count, 1]
    assert output(system, "cat /srv/unit/log") == "saved"
