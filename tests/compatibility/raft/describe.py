"""Formatting of Raft values in the notation of etcd-io/raft's traces."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from services.etcd.raft.confchange import ChangeSingle, ChangeType, change_of_entry
from services.etcd.raft.errors import ConfChangeError
from services.etcd.raft.model import (
    APPEND_THREAD,
    APPLY_THREAD,
    NONE,
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    Ready,
    Snapshot,
    SoftState,
)
from services.etcd.raft.tracker import Progress
from services.lib.text.gotext import quote

_LETTERS = "vrul"
"""The letter for each `ChangeType`, in order: v(oter), r(emove), u(pdate), l(earner)."""
_ENTRY_TYPES = {
    EntryType.NORMAL: "EntryNormal",
    EntryType.CONF_CHANGE: "EntryConfChange",
    EntryType.CONF_CHANGE_V2: "EntryConfChangeV2",
}
_TARGETS = {NONE: "None", APPEND_THREAD: "AppendThread", APPLY_THREAD: "ApplyThread"}


def parse_changes(text: str) -> tuple[ChangeSingle, ...]:
    """Parse a list of changes such as `v3 l4 r5`.

    Raises ConfChangeError if a word is not a letter from `_LETTERS` followed by a node ID.
    """
    changes = []
    for word in text.split():
        if word[0] not in _LETTERS or not word[1:].isdecimal():
            raise ConfChangeError(
                f"unknown input: {word}", "use v, l, r or u followed by a node ID"
            )
        changes.append(ChangeSingle(ChangeType(_LETTERS.index(word[0])), int(word[1:])))
    return tuple(changes)


def format_changes(changes: Iterable[ChangeSingle]) -> str:
    """Format changes in the notation that `parse_changes` accepts."""
    return " ".join(f"{_LETTERS[change.type]}{change.node}" for change in changes)


def progress(values: Mapping[int, Progress]) -> str:
    """Format the progress of each node on its own line, ordered by node ID."""
    return "".join(f"{node}: {values[node]}\n" for node in sorted(values))


def target(node: int) -> str:
    """Format a node ID in hexadecimal, or return the name of a local thread."""
    return _TARGETS.get(node) or f"{node:x}"


def hard_state(state: HardState) -> str:
    """Format a hard state, for example `Term:1 Vote:1 Commit:3`."""
    vote = f" Vote:{state.vote}" if state.vote else ""
    return f"Term:{state.term}{vote} Commit:{state.commit}"


def soft_state(state: SoftState) -> str:
    """Format a soft state, for example `Lead:1 State:StateLeader`."""
    return f"Lead:{state.lead} State:{state.role.text}"


def conf_state(state: ConfState) -> str:
    """Format a configuration.

    For example: `Voters:[1 2] VotersOutgoing:[] Learners:[] LearnersNext:[] AutoLeave:false`.
    """
    groups = {
        "Voters": state.voters,
        "VotersOutgoing": state.voters_outgoing,
        "Learners": state.learners,
        "LearnersNext": state.learners_next,
    }
    words = [f"{name}:[{' '.join(map(str, nodes))}]" for name, nodes in groups.items()]
    return " ".join([*words, f"AutoLeave:{_boolean(state.auto_leave)}"])


def snapshot(value: Snapshot) -> str:
    """Format a snapshot's metadata, for example `Index:11 Term:1 ConfState:…`."""
    return f"Index:{value.index} Term:{value.term} ConfState:{conf_state(value.conf_state)}"


def entry(value: Entry) -> str:
    """Format an entry, for example `1/4 EntryNormal "data"` or `1/5 EntryConfChangeV2 v3 l4`."""
    text = ""
    if value.type == EntryType.NORMAL:
        text = quote(value.data)
    else:
        try:
            change = change_of_entry(value)
        except ConfChangeError as error:
            text = error.message
        else:
            text = format_changes(change.as_v2().changes) if change else ""
    return f"{value.term}/{value.index} {_ENTRY_TYPES[value.type]}" + (f" {text}" if text else "")


def entries(values: Iterable[Entry]) -> str:
    """Format each entry on its own line."""
    return "".join(f"{entry(value)}\n" for value in values)


def message(value: Message, indent: str = "") -> str:
    """Format a message. Multiple entries, a snapshot and responses take additional lines."""
    words = [
        f"{indent}{target(value.sender)}->{target(value.to)} {value.type.text}",
        f"Term:{value.term} Log:{value.log_term}/{value.index}",
    ]
    if value.reject:
        words.append(f"Rejected (Hint: {value.reject_hint})")
    if value.commit:
        words.append(f"Commit:{value.commit}")
    if value.vote:
        words.append(f"Vote:{value.vote}")
    if len(value.entries) == 1:
        words.append(f"Entries:[{entry(value.entries[0])}]")
    elif value.entries:
        lines = "".join(f"\n{indent}  {entry(item)}" for item in value.entries)
        words.append(f"Entries:[{lines}\n{indent}]")
    text = " ".join(words)
    if value.snapshot:
        text += f"\n{indent}  Snapshot: {snapshot(value.snapshot)}"
    if value.responses:
        lines = "".join("\n" + message(item, indent + "  ") for item in value.responses)
        text += f" Responses:[{lines}\n{indent}]"
    return text


def ready(value: Ready) -> str:
    """Format the contents of a `Ready`, one item per line, or return `<empty Ready>`."""
    parts = []
    if value.soft_state:
        parts.append(soft_state(value.soft_state))
    if value.hard_state:
        parts.append(f"HardState {hard_state(value.hard_state)}")
    if value.read_states:
        states = " ".join(_read_state(s.index, s.context) for s in value.read_states)
        parts.append(f"ReadStates [{states}]")
    if value.entries:
        parts.append("Entries:\n" + entries(value.entries).rstrip("\n"))
    if value.snapshot:
        parts.append(f"Snapshot {snapshot(value.snapshot)}")
    if value.committed_entries:
        text = entries(value.committed_entries)
        parts.append("CommittedEntries:\n" + text.rstrip("\n"))
    if value.messages:
        parts += ["Messages:", *(message(item) for item in value.messages)]
    if not parts:
        return "<empty Ready>"
    return f"Ready MustSync={_boolean(value.must_sync)}:\n" + "\n".join(parts) + "\n"


def _read_state(index: int, context: bytes) -> str:
    return f"{{{index} [{' '.join(map(str, context))}]}}"


def _boolean(value: bool) -> str:
    return "true" if value else "false"


def chart(voters: Collection[int], acked: Mapping[int, int]) -> str:
    """Draw a bar chart of the voters' acknowledged indexes. A bar's length is the index's rank."""
    if not voters:
        return "<empty majority quorum>"
    bars: dict[int, int] = {}
    ranked = sorted(voters, key=lambda voter: (acked.get(voter, 0), voter))
    for rank, voter in enumerate(ranked):
        before = ranked[rank - 1]
        tied = rank == 0 or acked.get(before, 0) == acked.get(voter, 0)
        bars[voter] = bars.get(before, 0) if tied else rank
    width = len(voters)
    lines = [" " * width + "    idx"]
    for voter in sorted(voters):
        bar = "x" * bars[voter] + ">" if voter in acked else "?"
        lines.append(f"{bar:<{width + 1}} {acked.get(voter, 0):5d}    (id={voter:x})")
    return "\n".join(lines) + "\n"
