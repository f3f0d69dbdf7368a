"""Tests for the script that labels a fleet unit's containers for Docker Engine."""

from pathlib import Path

import pytest

from services.lib.proc import run

SCRIPT = Path("os/rootfs/overlay/usr/lib/strake/fleet-docker")
UNIT = "web@a\\x2db.service"
LABEL = f"--label=PODMAN_SYSTEMD_UNIT={UNIT}"


def forwarded(directory, args, unit):
    client, script = directory / "client", directory / "script"
    client.write_text("#!/bin/sh\nprintf '%s\\n' \"$@\"\nexit 7\n")
    client.chmod(0o755)
    script.write_text(SCRIPT.read_text().replace("/usr/libexec/docker/docker", str(client)))
    result = run(["sh", script, *args], env={"PODMAN_SYSTEMD_UNIT": unit}, check=False)
    assert result.returncode == 7
    return result.text.splitlines()


@pytest.mark.parametrize(
    "expected",
    [
        ["run", LABEL, "--rm", "image", "run", "two words", "", "*"],
        ["container", "create", LABEL, "image"],
        ["--debug", "-H", "unix:///socket", "--log-level=info", "run", LABEL, "image"],
        ["--context", "run", "ps"],
        ["exec", "web", "run"],
        ["network", "create", "backend"],
    ],
)
def test_only_new_containers_get_the_label(tmp_path, expected):
    assert forwarded(tmp_path, [arg for arg in expected if arg != LABEL], UNIT) == expected


def test_nothing_changes_outside_a_unit(tmp_path):
    assert forwarded(tmp_path, ["run", "image"], "") == ["run", "image"]
