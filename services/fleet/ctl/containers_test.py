"""The flags of `fleetctl run`."""

import subprocess
import sys

import pytest

from services.fleet.ctl.program import main as fleetctl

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
        (["-e", "NEVER_SET"], "a variable that is not set"),
        (["-e", "A B=1"], "not a valid name"),
        (["-e", "a.b=two\nlines"], "must be a single line"),
    ],
)
def test_invalid_flags(capsys, flags, message):
    assert fleetctl([*RUN, *flags]) == 1
    assert message in capsys.readouterr().err


def test_v_is_a_volume_and_never_hides_a_command(capsys):
    assert fleetctl([*RUN, "-v", "db:/data"]) == 0
    assert " --volume=db:/data " in capsys.readouterr().out
    assert fleetctl(["start", "-v", "web"]) == 2
    assert fleetctl(["-v"]) == 0


def test_values_leave_the_process_list():
    script = (
        "import sys; from services.fleet.ctl.program import main; main(sys.argv[1:]);"
        " print(open('/proc/self/cmdline').read())"
    )
    argv = [
        sys.executable,
        "-c",
        script,
        *RUN,
        "--driver=memory",
        "-e",
        "A=first",
        "--env=B=second",
    ]
    shown = subprocess.run(argv, capture_output=True, text=True, check=True).stdout
    assert "\0-e\0A=*****\0--env=B=******\0" in shown
