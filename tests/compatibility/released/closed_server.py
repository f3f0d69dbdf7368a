"""A released update agent updates through this tree's update server, which needs a credential."""

import re
from pathlib import Path

from tests.compatibility.released import programs
from tests.compatibility.released.old_agent import released_program
from tests.harness import ports
from tests.harness.scenario import expect, expect_equal, expect_in, wait_until

COMMIT = "6c12f56"
_MACHINE = Path(__file__).with_name("closed_server.py.in")


def check(work: Path) -> str:
    """Run the agent without a token, and then with the settings that the changelog gives."""
    listen = f"127.0.0.1:{ports.reserve_one()}"
    url = f"http://{listen}"
    options = ("--repository", work / "machine/repository", "--data-dir", work / "data")
    with released_program(COMMIT, _MACHINE, work) as agent:
        assert agent.stdin and agent.stdout
        expect(bool(newest := agent.stdout.readline().strip()), "the released code did not start")
        ready = f"{url}/healthz"
        with programs.server("update-server", *options, "--listen", listen, ready=ready, work=work):
            token = _close(url, _token_in((work / "update-server.log").read_text()), newest)
            for given, result in (("upd_wrong", "refused"), (token, newest)):
                print(url, given, file=agent.stdin, flush=True)
                expect_equal(agent.stdout.readline().strip(), result, "the agent's result")
    return "its agent downloads and takes a lock through a server that requires a credential"


def _close(url: str, admin_token: str, newest: str) -> str:
    """Require a credential in the group alpha, and return one."""

    def ctl(command: str) -> str:
        env = {"UPDATECTL_SERVER": url, "UPDATECTL_KEY": admin_token}
        return programs.program("updateservicectl", *command.split(), env=env)

    wait_until(lambda: newest in ctl("channel list --app-id os"), "the server has the release")
    ctl("group update --group-id alpha --require-credential")
    return _token_in(ctl("token create machines --role machine:alpha"))


def _token_in(text: str) -> str:
    expect_in("upd_", text)
    return str(re.findall(r"upd_\w+", text)[0])
