"""What all scenarios share: their context, assertions, waits and exit statuses.

def run(context: Context) -> None:
    with context.lab() as lab:
        system = lab.start("one")
        succeed(system, "systemctl start etcd")
        wait_until(lambda: is_healthy(system), "etcd is healthy")
        expect_equal(output(system, "hostname"), "one", "the host name")

The parts, from top to bottom:

    context     the subject, a work directory, the log, labs and the update repository
    shell       scripts as root, on a lab's system or a virtual machine
    machines    a virtual machine that has an update server
    assertions  `expect`, which ends a scenario; `Context.check` records a failure and goes on
    waiting     `wait_until`
    journals    the journals of a failed scenario, for `STRAKE_EVIDENCE`
    errors      `ScenarioError`, and the exit status of each outcome
"""

from tests.harness.scenario.assertions import expect, expect_equal, expect_in
from tests.harness.scenario.errors import ScenarioError
from tests.harness.scenario.waiting import wait_until

__all__ = ["ScenarioError", "expect", "expect_equal", "expect_in", "wait_until"]
