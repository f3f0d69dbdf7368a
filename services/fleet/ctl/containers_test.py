"""The flags of `fleetctl run` for service discovery."""

import pytest

from services.fleet.ctl.__main__ import main as fleetctl

RUN = ["run", "--dry-run", "--image", "nginx"]


def test_port_names_and_a_health_check(capsys):
    flags = ["--port-name=ui:80", "--port-name=dns:53/udp", "--health-cmd=test $A = 1%"]
    assert fleetctl([*RUN, *flags, "--health-interval=1m"]) == 0
    text = capsys.readouterr().out
    assert "PortNames=ui:80 dns:53/udp\n" in text
    assert '"--health-cmd=test $$A = 1%%" --health-interval=60s' in text


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--port-name=80"], "PortNames=80"),
        (["--health-interval=1s"], "needs --health-cmd"),
        (["--health-cmd=true", "--health-interval=soon"], "--health-interval=soon is invalid"),
    ],
)
def test_invalid_flags(capsys, flags, message):
    assert fleetctl([*RUN, *flags]) == 1
    assert message in capsys.readouterr().err
