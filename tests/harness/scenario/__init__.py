"""The frame that all scenarios share.

def run(context: Context) -> None:
    with context.lab() as lab:
        system = lab.start("one")
        succeed(system, "systemctl start etcd")
        wait_until(lambda: is_healthy(system), "etcd is healthy")
        expect_equal(output(system, "hostname"), "one", "the host name")

context     the subject, a work directory, the log, labs and the update repository
assertions  `expect`, which ends a scenario; `Context.check` records a failure and goes on
waiting     `wait_until`
errors      `ScenarioError`, and the exit status of each outcome
shell       scripts as root, on a lab's system or a virtual machine
machines    a virtual machine that has an update server
journals    the journals of a failed scenario, for `STRAKE_EVIDENCE`
"""

from tests.harness.scenario.assertions import expect, expect_equal, expect_in
from tests.harness.scenario.errors import ScenarioError
from tests.harness.scenario.waiting import wait_until

__all__ = ["ScenarioError", "expect", "expect_equal", "expect_in", "wait_until"]
