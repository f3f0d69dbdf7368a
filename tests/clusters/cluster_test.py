from typing import Any

from services.lib.proc import Completed
from tests.clusters.cluster import HELP, Cluster
from tools.lab import System


class FakeSystem:
    console = None

    def __init__(self, status: int) -> None:
        self.status = status
        self.shells = 0

    def run(self, command: str, **_: Any) -> Completed:
        return Completed((command,), self.status, f"did {command}\n".encode(), b"", 0.1)

    def shell(self) -> int:
        self.shells += 1
        return 0


ONE, TWO = FakeSystem(0), FakeSystem(3)
PAIR = Cluster((System("one", "10.77.0.1", ONE), System("two", "10.77.0.2", TWO)))


def test_a_command_runs_on_all_systems() -> None:
    assert PAIR.run("date") == ("one: did date\ntwo: did date", 3)


def test_prompt_commands() -> None:
    assert PAIR.execute("all date") == "one: did date\ntwo: did date"
    assert PAIR.execute("two uptime -p") == "two: did uptime -p"
    assert PAIR.execute(" one ") == ""
    assert (ONE.shells, TWO.shells) == (1, 0)
    assert PAIR.execute("three") == f"unknown machine or command: three\n{HELP}"
    assert PAIR.execute("") == HELP
    assert PAIR.execute("quit") is None


def test_a_killed_system_is_removed_from_the_cluster() -> None:
    cluster = Cluster(PAIR.systems)
    assert cluster.execute("k three") == "unknown machine: three"
    assert cluster.execute("k one") == "one (10.77.0.1) is powered off"
    assert cluster.execute("all date") == "two: did date"
    assert cluster.execute("k") == "two is the last machine: use quit to stop the cluster"


def test_fleetctl_ssh_without_a_command_opens_a_shell() -> None:
    class Answering(FakeSystem):
        def run(self, command: str, **_: Any) -> Completed:
            return Completed((command,), 0, b"two\n", b"", 0.1)

    two = FakeSystem(0)
    cluster = Cluster((System("one", "10.77.0.1", Answering(0)), System("two", "10.77.0.2", two)))
    assert (cluster.execute("fleetctl ssh web"), two.shells) == ("", 1)
