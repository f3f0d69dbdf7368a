"""An extension with files in /usr/local, as in Flatcar's bakery, beside the owner's files there."""

import pytest

from services.config.predict.testkit import butane, cloud, file
from tests.harness.scenario.shell import fail, output, retry, succeed
from tools.lab import Lab

TOP = "/var/lib/extensions/app/usr"
UNIT = "[Service]\nExecStart={}\nRemainAfterExit=yes\n[Install]\nWantedBy=multi-user.target\n"
CONFIG = butane(
    files=[
        file(f"{TOP}/lib/extension-release.d/extension-release.app", "ID=_any"),
        file(f"{TOP}/lib/tmpfiles.d/app.conf", "f /run/app - - - - theirs"),
        file(f"{TOP}/local/bin/app", "#!/bin/sh\ncat /run/app", mode=0o755),
        file(f"{TOP}/local/lib/systemd/system/app.service", UNIT.format("/usr/local/bin/app")),
        file("/usr/local/bin/mine", "#!/bin/sh\necho mine", mode=0o755),
    ],
    units=[
        {"name": "app.service", "enabled": True},
        {
            "name": "mine.service",
            "enabled": True,
            "contents": "[Unit]\nRequires=app.service\n" + UNIT.format("/usr/local/bin/mine"),
        },
    ],
)


@pytest.fixture(scope="module")
def system(way):
    with Lab(way) as lab:
        yield lab.start("one", config=CONFIG.encode())


def assert_both_run(system):
    retry(system, "systemctl is-active app; systemctl is-active mine", 30)
    assert output(system, "mine; app").split() == ["mine", "theirs"]
    assert output(system, "systemctl is-system-running --wait") == "running"
    assert "/usr/local" not in output(system, "strakectl health || :")


def test_both_run_on_the_first_boot_and_the_next(system):
    assert_both_run(system)
    system.reboot()
    assert_both_run(system)


def test_a_later_config_can_write_there(system):
    config = cloud(write_files=[{"path": "/usr/local/bin/later", "content": "x"}])
    succeed(system, "cat >/run/later; strakectl config check /run/later", config)
    succeed(system, "coreos-cloudinit --from-file=/run/later")
    assert output(system, "cat /var/local/bin/later") == "x"


def test_a_changed_file_of_the_extension_is_named_until_it_is_deleted(system):
    succeed(system, "echo exit 1 >>/usr/local/bin/app; /usr/bin/systemd-sysext refresh")
    assert "your /usr/local/bin/app hides" in fail(system, "strakectl health")
    succeed(system, "rm /usr/local/bin/app; systemctl reload systemd-sysext")
    assert_both_run(system)


def test_files_and_disks_outlast_the_extension(system):
    script = """mkdir /usr/local/disk; mount -t tmpfs disk /var/local/disk; systemd-sysext refresh
    echo a >/usr/local/disk/a; echo b >/usr/local/bin/b; systemd-sysext unmerge
    mountpoint /usr/local/disk; test -L /usr/local; test ! -e /usr/local/bin/app"""
    succeed(system, script)
    assert output(system, "cat /usr/local/disk/a /usr/local/bin/b").split() == ["a", "b"]
    assert "/etc" in output(system, "systemd-confext status")
