"""A released update agent updates through this tree's update server, which needs a credential."""

from __future__ import annotations

from pathlib import Path

from services.lib.release.version import parse_version
from tests.compatibility.released.old_agent import released_program
from tests.harness.scenario import expect, expect_equal
from tests.updates.rollouts import update_server

COMMIT = "6c12f56"
_MACHINE = Path(__file__).with_name("closed_server.py.in")


def check(work: Path) -> str:
    """Run the agent without a token, and then with the settings that the changelog gives."""
    with released_program(COMMIT, _MACHINE, work) as agent:
        assert agent.stdin and agent.stdout
        expect(bool(newest := agent.stdout.readline().strip()), "the released code did not start")
        with update_server.running(work / "machine/repository", work, "127.0.0.1:0") as server:
            server.wait_for_release(parse_version(newest))
            server.api.send("PATCH", update_server.GROUP, {"require_credential": True})
            body = {"user": "machines", "roles": ["machine:alpha"]}
            token = server.api.send("POST", "tokens", body)["token"]
            for given, result in (("upd_wrong", "refused"), (token, newest)):
                print(server.url, given, file=agent.stdin, flush=True)
                expect_equal(agent.stdout.readline().strip(), result, "the agent's result")
    return "its agent downloads and takes a lock through a server that requires a credential"
