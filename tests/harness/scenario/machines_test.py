"""The setup of update scenarios. tests/updates/update_test.py runs the scenarios themselves."""

import base64
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from services.lib.release.version import Version
from tests.harness.releases.serving import RepositoryServer, serve_repository
from tests.harness.scenario import ScenarioError, machines
from tests.harness.scenario.machines import (
    File,
    UpdateSetup,
    expect_version,
    with_failing_health_check,
)
from tools.vm import Image, Programs

OLD, NEW = Version(324, 0, 0), Version(325, 0, 0)


def test_a_file_is_encoded_as_a_tmpfiles_line() -> None:
    line = str(File("/etc/x", "a $line\nwith % and\n", "0755"))
    words = line.split()
    assert words[:3] == ["f+~", "/etc/x", "0755"]
    assert base64.b64decode(words[-1]) == b"a $line\nwith % and\n"


def test_only_the_new_release_is_unhealthy(tmp_path: Path) -> None:
    with serve_repository(tmp_path, b"") as server:
        image = Image(tmp_path / "disk", None, None, None, "")
        setup = UpdateSetup(image, Programs(tmp_path), tmp_path, server)
        (check,) = with_failing_health_check(setup, NEW).files
    assert check.path.startswith("/etc/strake/health.d/")
    assert "325.0.0" in check.contents
    assert "324.0.0" not in check.contents


@pytest.mark.parametrize(
    ("statuses", "boots"),
    [([255, 255], 1), ([0, 255], 2), ([255] * 7, 2)],
    ids=["dropped-logins", "reboot-after-login", "reboot-before-login"],
)
def test_only_a_reboot_means_waiting_for_another_prompt(monkeypatch, caplog, statuses, boots):
    left, wait_login = iter(statuses), Mock()

    def ssh(command, **_):
        text = f"strake.version={NEW}" if "cmdline" in command else "running"
        return SimpleNamespace(returncode=next(left, 0), text=text, stderr=b"")

    monkeypatch.setattr(machines, "wait_login", wait_login)
    monkeypatch.setattr(machines, "_LOGIN_PAUSE_S", 0)
    assert machines.wait_booted(Mock(ssh=ssh)) == NEW
    assert wait_login.call_count == boots
    assert caplog.text.count("the machine rebooted") == boots - 1


def test_a_server_can_be_unplugged(tmp_path: Path) -> None:
    with serve_repository(tmp_path, b"") as server:
        assert isinstance(server, RepositoryServer)
        assert server.verify_request(None, None)
        server.unplugged = True
        assert not server.verify_request(None, None)


def test_an_unexpected_release_is_an_error() -> None:
    expect_version(NEW, NEW)
    with pytest.raises(ScenarioError, match=r"324\.0\.0 is running, expected 325\.0\.0"):
        expect_version(OLD, NEW)
