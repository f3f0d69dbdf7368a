"""The order of the steps that replace a socket-activated container."""

import pytest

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
