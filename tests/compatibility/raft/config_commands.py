"""The commands of quorum and configuration change traces, which need no cluster."""

from __future__ import annotations

from services.etcd.raft.confchange import Changer, Membership
from services.etcd.raft.errors import ConfChangeError
from services.etcd.raft.quorum import INFINITY, JointConfig, VoteResult
from services.etcd.raft.tracker import TrackerConfig
from tests.compatibility.raft import describe
from tests.compatibility.raft.datadriven import Case

QUORUM_COMMANDS = frozenset({"committed", "vote"})
CHANGE_COMMANDS = frozenset({"simple", "enter-joint", "leave-joint"})


def quorum(case: Case) -> str:
    """Run a `committed` or `vote` command, and return the commit index or the vote result."""
    incoming = [int(word) for word in case.options.get("cfg", ()) if word]
    outgoing = [int(w) for w in case.options.get("cfgj", ()) if w and w != "zero"]
    config = JointConfig(frozenset(incoming), frozenset(outgoing))
    given = case.options.get("votes" if case.command == "vote" else "idx", ())
    given = tuple(word for word in given if word)
    if len(config.ids) != len(given):
        voters = " ".join(f"{node}:{{}}" for node in sorted(config.ids))
        return f"error: mismatched input (explicit or _) for voters map[{voters}]: {list(given)}"
    ids = dict.fromkeys(incoming + outgoing)
    words = {node: word for node, word in zip(ids, given, strict=True) if word != "_"}
    if case.command == "vote":
        votes = {node: word == "y" for node, word in words.items()}
        return _format_vote(config, votes)
    acked = {node: int(word) for node, word in words.items()}
    index = config.committed_index(acked)
    shown = config.ids if "cfgj" in case.options else config.incoming
    return describe.chart(shown, acked) + ("∞" if index == INFINITY else str(index))


def _format_vote(config: JointConfig, votes: dict[int, bool]) -> str:
    """Format the vote result, and report a mismatch if swapping the two halves changes it."""
    result = _result(config.vote_result(votes))
    swapped = _result(JointConfig(config.outgoing, config.incoming).vote_result(votes))
    return result if swapped == result else f"{swapped} <-- via symmetry\n{result}"


def _result(result: VoteResult) -> str:
    return f"Vote{result.name.capitalize()}"


class ChangeInterpreter:
    """An interpreter for configuration change traces. Each command counts as one log entry."""

    def __init__(self) -> None:
        self._membership = Membership(TrackerConfig(), {})
        self._last_index = 0

    def execute(self, case: Case) -> str:
        """Apply a change, and return the resulting membership or the error message."""
        changer = Changer(self._membership, self._last_index, max_inflight=10)
        self._last_index += 1
        try:
            self._membership = _apply_change(changer, case)
        except ConfChangeError as error:
            return error.message
        return f"{self._membership.config}\n{describe.progress(self._membership.progress)}"


def _apply_change(changer: Changer, case: Case) -> Membership:
    changes = describe.parse_changes(case.input)
    if case.command == "simple":
        return changer.simple(changes)
    if case.command == "enter-joint":
        return changer.enter_joint(case.option("autoleave") == "true", changes)
    if changes:
        raise ConfChangeError("this command takes no input")
    return changer.leave_joint()
