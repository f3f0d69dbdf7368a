"""Run shell scripts as root on a lab's system or a virtual machine, and check how they end.

A script stops at its first failing command. Each function raises ScenarioError, with the script and
its output, if the script does not end as expected.
"""

import re
import shlex

from services.lib.proc import Completed
from tests.harness.scenario.assertions import expect, expect_equal
from tests.harness.scenario.waiting import TIMEOUT_S, wait_until
from tools.lab import System
from tools.vm import VirtualMachine

Host = System | VirtualMachine

_SCRIPT_TIMEOUT_S = 1200.0
_SHOWN_CHARACTERS = 4000
_AVC_LINES = "journalctl --sync; journalctl --output=cat _TRANSPORT=kernel"
PODMAN_SETUP = """
grep -q pids /sys/fs/cgroup/cgroup.controllers || {
    mkdir -p /etc/containers/containers.conf.d
    printf '[containers]\\npids_limit=0\\n' >/etc/containers/containers.conf.d/50-host.conf
}
"""
"""A script that lets podman start containers in a lab that lacks the `pids` controller."""
SHELL_IMAGE = r"""
programs="/usr/bin/sh /usr/bin/sleep"
libraries=$(ldd $programs | grep -o '/lib[^ ]*' | sort -u)
tar -ch $programs /bin/sh $libraries | podman import --quiet --change ENV=PATH=/usr/bin - shell
"""
"""A script that makes the image localhost/shell."""


def output(host: Host, script: str, stdin: str = "", *, timeout: float = _SCRIPT_TIMEOUT_S) -> str:
    """Run a script that must succeed, and return its standard output."""
    done = _run(host, script, stdin, timeout)
    expect(done.returncode == 0, _problem(host, script, "failed", done))
    return _text(done)


def succeed(host: Host, script: str, stdin: str = "", *, timeout: float = _SCRIPT_TIMEOUT_S) -> str:
    """Run a script that must succeed, and return its standard output and error."""
    return output(host, f"exec 2>&1\n{script}", stdin, timeout=timeout)


def fail(host: Host, script: str, stdin: str = "", *, reason: str = "") -> str:
    """Run a script that must fail, and return its standard output and error.

    A mistyped command would fail too, so they must match the regular expression `reason`.
    """
    done = _run(host, f"exec 2>&1\n{script}", stdin, _SCRIPT_TIMEOUT_S)
    expect(done.returncode != 0, _problem(host, script, "should have failed", done))
    other = _problem(host, script, f"failed for another reason than {reason!r}", done)
    expect(re.search(reason, _text(done)), other)
    return _text(done)


def retry(host: Host, script: str, timeout: float = TIMEOUT_S, *, interval: float = 0.5) -> str:
    """Repeat a script until it succeeds, and return its standard output and error."""
    last = ""

    def succeeds() -> bool:
        nonlocal last
        done = _run(host, f"exec 2>&1\n{script}", "", _SCRIPT_TIMEOUT_S)
        last = _text(done)
        return done.returncode == 0

    event = f"`{script.strip()}` succeeds on {_name(host)}"
    wait_until(succeeds, event, timeout, interval=interval, explain=lambda: last)
    return last


def expect_output(host: Host, script: str, expected: str) -> None:
    """Compare a script's standard output, in which all white space counts as one space."""
    expect_equal(" ".join(output(host, script).split()), expected, f"the output of `{script}`")


def denials(machine: VirtualMachine) -> list[str]:
    """Return the SELinux denials in a machine's journal, of all boots."""
    lines = _text(
        _run(machine, f"set +e; {_AVC_LINES}", "", _SCRIPT_TIMEOUT_S, check=True)
    ).splitlines()
    return [line for line in lines if "avc:  denied" in line]


def expect_no_denials(machine: VirtualMachine) -> None:
    """Fail if SELinux has denied anything."""
    found = denials(machine)
    expect(not found, "\n".join(["unexpected SELinux denials:", *found]))


def _run(host: Host, script: str, stdin: str, timeout: float, *, check: bool = False) -> Completed:
    script = f"set -e\n{script}"
    data = stdin.encode()
    if isinstance(host, System):
        return host.run(script, stdin=data, check=check, timeout=timeout)
    return host.ssh(f"sudo sh -c {shlex.quote(script)}", stdin=data, check=check, timeout=timeout)


def _text(done: Completed) -> str:
    return done.stdout.decode(errors="replace").strip()


def _name(host: Host) -> str:
    return host.name if isinstance(host, System) else host.spec.name


def _problem(host: Host, script: str, outcome: str, done: Completed) -> str:
    shown = (done.stdout + done.stderr).decode(errors="replace").strip()[-_SHOWN_CHARACTERS:]
    script = script.removeprefix("exec 2>&1\n").strip()
    return f"on {_name(host)}, `{script}` {outcome}:\n{shown}"
