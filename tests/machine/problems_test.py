"""The list of problems on a running system: at login, in the commands and in the metrics."""

import json

import pytest

from tests.harness.scenario.shell import fail, output, retry, succeed
from tests.plugins.machines import TINY_IMAGE_TAR
from tools.lab import Lab

AS_CORE = "runuser -u core --"


@pytest.fixture(scope="module")
def system(way):
    with Lab(way) as lab:
        system = lab.start("one")
        succeed(system, "systemctl is-system-running --wait")
        yield system


def subjects(system, command):
    found = json.loads(output(system, f"{AS_CORE} strakectl {command} --json || :"))["problems"]
    return {(each["kind"], each["subject"]) for each in found}


def test_everything_shows_the_same_problems(system):
    script = """echo 'LABEL=absent /var/mnt/data ext4 nofail 0 0' >>/etc/fstab
    ! systemd-run --wait --unit=broken false
    systemctl start strake-metrics.socket"""
    succeed(system, script)
    expected = {("not-mounted", "/var/mnt/data"), ("unit-failed", "broken.service")}
    assert expected <= subjects(system, "health") & subjects(system, "status")
    assert "/var/mnt/data is not mounted" in fail(system, "strakectl health")
    greeting = succeed(system, f"{AS_CORE} bash -lic true")
    assert "/var/mnt/data is not mounted" in greeting and "\n  broken.service" in greeting
    metrics = output(system, "curl --fail --silent --show-error http://127.0.0.1:9101/metrics")
    assert all(f'subject="{subject}"}} 1' in metrics for _, subject in expected)


def test_a_login_shows_what_it_found_before_a_check_hung(system):
    succeed(system, "mkdir -p /run/motd.d && mkfifo -m 644 /run/motd.d/50-emergency")
    try:
        greeting = succeed(system, f"{AS_CORE} bash -lic true")
    finally:
        succeed(system, "rm /run/motd.d/50-emergency")
    assert "/var/mnt/data is not mounted" in greeting
    assert "did not finish within 20 seconds" in greeting


def test_everybody_sees_the_units_of_a_user_who_lingers(system):
    as_user = f"{AS_CORE} env XDG_RUNTIME_DIR=/run/user/$(id -u core)"
    script = f"""loginctl enable-linger core
    systemctl start user@$(id -u core).service
    ! {as_user} systemd-run --user --wait --unit=web false
    {as_user} systemd-run --user --unit=loop -p Restart=always -p StartLimitIntervalSec=0 false"""
    succeed(system, script)
    retry(system, "{ strakectl health || :; } | grep 'loop.service of the user core keeps failing'")
    assert ("unit-failed", "core/web.service") in subjects(system, "status")
    metrics = output(system, "curl --fail --silent --show-error http://127.0.0.1:9101/metrics")
    assert 'subject="core/web.service"} 1' in metrics
    succeed(
        system, f"{as_user} systemctl --user stop loop; {as_user} systemctl --user reset-failed"
    )
    assert [each for each in subjects(system, "health") if "core" in str(each[1])] == []


def test_the_hook_refuses_a_volume_on_the_absent_disk(system):
    succeed(system, "echo /var/mnt/data >/run/strake/disk-mounts")
    hook, config = "/usr/lib/strake/refuse-absent-disk", '{"mounts": [{"source": "%s"}]}'
    assert output(system, hook, config % "/var/srv") == config % "/var/srv"
    fail(system, f"{hook}; exit", config % "/var/mnt/data/db")


def test_podman_calls_the_hook(system):
    succeed(system, f"{TINY_IMAGE_TAR} | podman import - localhost/tiny; mkdir -p /var/mnt/data")
    run = "podman run --rm --cgroups disabled --network none -v {}:/data localhost/tiny sh -c true"
    succeed(system, run.format("/var/srv"))
    assert "which is not mounted" in fail(system, run.format("/var/mnt/data"))


def test_the_support_bundle_leaves_secrets_out(system):
    script = """echo SERVER=https://ann:hunter2@updates.example.org >>/etc/coreos/update.conf
    systemd-run --quiet --wait echo hunter2
    tar -xzOf "$(strakectl support-bundle)" """
    content = output(system, script)
    assert "broken.service" in content and "hunter2" not in content


def test_the_notices_are_complete_and_small(system):
    found = json.loads(output(system, f"{AS_CORE} strakectl licences --json"))
    assert [each["name"] for each in found if not each["text"] and not each["linked_into"]] == []
    names = {each["name"] for each in found if each["text"]}
    assert {"bash", "golang-1.24", "linux", "grub2", "tuf", "mypyc", "GPL-2"} <= names
    assert int(output(system, "cat /usr/share/licenses/*.xz | wc -c")) <= 400_000
