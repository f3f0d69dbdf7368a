from __future__ import annotations

import pytest

from services.lib.certificates.testkit_tls import private_server
from services.lib.machine.zincati import node_id
from services.update.locksmith.errors import LockError, RebootPostponedError
from services.update.locksmith.fleet_lock import FleetLock
from services.update.locksmith.testkit import MACHINE, fleet_lock_server


@pytest.fixture
def server():
    with fleet_lock_server() as running:
        yield running


@pytest.mark.parametrize("suffix", ["", "/"])
def test_slot_is_recursive_and_exclusive(server, suffix):
    first, second = (FleetLock(server.url + suffix, name, "workers") for name in "ab")
    first.pre_reboot()
    first.pre_reboot()
    assert server.holders == {("workers", "a")}
    with pytest.raises(
        RebootPostponedError, match=r"all slots are taken \[lock_held\] \(HTTP 423\)"
    ):
        second.pre_reboot()
    first.steady_state()
    second.pre_reboot()


@pytest.mark.parametrize(
    ("status", "body", "kind"),
    [
        (204, b"", RebootPostponedError),
        (302, b"", RebootPostponedError),
        (500, b"<html>", RebootPostponedError),
        (500, b"[1]", RebootPostponedError),
        (504, b"", LockError),
    ],
)
def test_only_200_grants_a_slot(server, status, body, kind):
    server.reply = status, body
    with pytest.raises(LockError, match=f"HTTP {status}") as raised:
        FleetLock(server.url, "a").pre_reboot()
    assert raised.type is kind


def test_password_is_sent_but_not_shown(server):
    server.reply = 401, b""
    with pytest.raises(RebootPostponedError) as raised:
        FleetLock(server.url.replace("//", "//me:s%40cret@"), "a").pre_reboot()
    assert server.authorization == "Basic bWU6c0BjcmV0"
    assert "cret" not in raised.value.render()


def test_server_certificate_is_verified(tmp_path, monkeypatch):
    with private_server(tmp_path) as server:
        with pytest.raises(RebootPostponedError, match="CERTIFICATE_VERIFY_FAILED"):
            FleetLock(server.url, "a").pre_reboot()
        monkeypatch.setenv("SSL_CERT_FILE", str(server.ca_file))
        FleetLock(server.url, "a").pre_reboot()


def test_invalid_group_is_not_sent(server):
    with pytest.raises(RebootPostponedError, match="not a valid FleetLock group"):
        FleetLock(server.url, "a", "web_1").pre_reboot()
    assert server.requests == []


def test_id_is_systemds_application_specific_id():
    # systemd-id128 show --app-specific=de35106b6ec24688b63afddaa156679b MACHINE
    assert node_id(MACHINE) == "2a36a75c767741cfa380769e9fb326c6"
