"""Track an update in a virtual machine through the D-Bus signals of the update agent.

The signals are relayed over the second serial port, so no SSH connection is open during a power
cut.
"""

import shlex
from collections.abc import Iterable
from enum import IntEnum

from services.lib.release.version import Version
from services.update.machine.status import Operation
from tests.harness.scenario import expect
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S
from tools.vm import VirtualMachine, probe
from tools.vm.lines import Line

_SUCCEEDED = "STRAKECTL-SUCCEEDED"
_FAILED = "STRAKECTL-FAILED"
_MONITOR = "busctl monitor --json=short --match member=StatusUpdate 2>/dev/null"


class Stage(IntEnum):
    """The stages of an update, in order."""

    CHECK = 0
    WRITE = 1
    VERIFY = 2
    FINALIZE = 3
    REBOOT = 4

    @property
    def description(self) -> str:
        """The stage's activity, for progress messages."""
        return _DESCRIPTIONS[self]


_DESCRIPTIONS = {
    Stage.CHECK: "checking the repository",
    Stage.WRITE: "downloading to the inactive slot",
    Stage.VERIFY: "verifying the slot",
    Stage.FINALIZE: "installing the UKI",
    Stage.REBOOT: "rebooting",
}
_MARKERS = {
    Stage.CHECK: Operation.CHECKING_FOR_UPDATE.value,
    Stage.WRITE: Operation.DOWNLOADING.value,
    Stage.VERIFY: Operation.VERIFYING.value,
    Stage.FINALIZE: Operation.FINALIZING.value,
    Stage.REBOOT: _SUCCEEDED,
}


def start_times(lines: Iterable[Line]) -> dict[Stage, float]:
    """Return the start time of each stage. A resumed update skips the completed stages."""
    times: dict[Stage, float] = {}
    for line in lines:
        for stage, marker in _MARKERS.items():
            if marker in line.text:
                times.setdefault(stage, line.at)
    return times


class RunningUpdate:
    """A `strakectl update` running in the background, by default to the newest release."""

    def __init__(self, machine: VirtualMachine, target: Version | None = None) -> None:
        self._port = machine.probe
        self._since = self._port.mark()
        command = f"strakectl update --to {target}" if target else "strakectl update"
        reporting = f"{command} && echo {_SUCCEEDED} || echo {_FAILED}"
        # Pipe the output: on a terminal, strakectl would draw a progress bar between the signals.
        script = f"echo; {_MONITOR} & ({reporting}) 2>&1 | cat"
        machine.ssh(
            f"sudo systemd-run --quiet --collect -p StandardOutput=file:{probe.PORT}"
            f" sh -c {shlex.quote(script)}"
        )

    @property
    def start_times(self) -> dict[Stage, float]:
        """The start time of each stage reached so far, in seconds since power-on."""
        return start_times(self._port.lines[self._since :])

    @property
    def output(self) -> str:
        """The output of `strakectl update` so far."""
        texts = (line.text for line in self._port.lines[self._since :])
        return "\n".join(text for text in texts if not text.startswith(("{", _SUCCEEDED, _FAILED)))

    def wait_for_stage(self, stage: Stage) -> Stage:
        """Wait until `stage` begins, or a later stage if it is skipped; return the stage reached.

        Raises:
            ScenarioError: the update failed.
        """
        markers = {
            marker: candidate for candidate, marker in _MARKERS.items() if candidate >= stage
        }
        match = self._port.wait_for([*markers, _FAILED], UPDATE_TIMEOUT_S, self._since)
        expect(match.pattern != _FAILED, f"the update failed: {' '.join(self.output.split())}")
        return markers[match.pattern]
