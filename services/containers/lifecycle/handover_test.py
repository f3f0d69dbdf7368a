"""The order of the steps that replace a socket-activated container."""

import pytest

from services.containers.host import network

WEB = "web -p 80:8080 --socket-activated --start"
CANARY = ["start web--canary", "stop ctr-web--canary.service"]


def serve(host, flags=""):
    host.gear(f"install web:1 {WEB} {flags}")
    assert not host.running
    host.run(["systemctl", "start", "ctr-web.service"])
    host.events.clear()


@pytest.mark.parametrize("command", [f"install web:2 {WEB}", "restart web"])
def test_a_canary_serves_during_the_restart(host, command):
    serve(host)
    host.gear(command)
    assert host.events == [CANARY[0], "divert", "start web", "release", CANARY[1]]
    assert not [path for path in host.snapshot()[0] if "canary" in path.name]


def test_a_failing_canary_leaves_the_container_alone(host):
    serve(host)
    before = host.snapshot()
    host.gear(f"install crash {WEB}", status=1)
    assert (host.events, host.snapshot()) == (CANARY, before)


def test_with_a_writable_volume_connections_wait_until_a_version_works(host):
    serve(host, "-v /data")
    host.gear(f"install crash {WEB} -v /data", status=1)
    assert host.events == ["hold", "start web", "start web", "release"]
    assert host.image_of("web") == "web:1"


def test_only_the_sockets_of_changed_ports_close(host):
    serve(host, "-p 81:8081")
    host.gear(f"install web:1 {WEB} -p 81:8082")
    assert host.active == {"ctr-web.service", "ctr-web.socket", "ctr-web:8082.socket"}
    assert "stop ctr-web.socket" not in host.events


@pytest.fixture
def slow(host, _quick_clock):
    """Return the command whose canary has a link, and has not begun to listen in time."""
    serve(host)
    host.gear("link web -n 127.0.0.1:5432:10.0.0.9:5432")
    host.events.clear()
    command = f"install deaf {WEB}"
    assert "keeps running: after 60 s" in host.gear(command, status=1)
    assert (host.image_of("web"), host.image_of("web--canary")) == ("web:1", "deaf")
    return command


def test_the_next_attempt_waits_for_the_same_slow_canary(host, slow, monkeypatch):
    monkeypatch.setattr(network, "listening_ports", lambda pid: {80})
    host.gear(slow)
    assert host.events == [CANARY[0], "divert", "start web", "release", CANARY[1]]
    assert not [path for path in host.snapshot()[0] if "canary" in path.name]


@pytest.mark.parametrize("command", [f"install web:1 {WEB}", "restart web", "stop web"])
@pytest.mark.usefixtures("slow")
def test_another_change_ends_a_slow_canary(host, command):
    host.gear(command)
    assert not host.image_of("web--canary")


@pytest.mark.usefixtures("_quick_clock")
def test_a_slow_canary_that_cannot_write_is_stopped(host):
    serve(host)
    host.gear(f"install deaf {WEB}", status=1)
    assert host.events == CANARY
