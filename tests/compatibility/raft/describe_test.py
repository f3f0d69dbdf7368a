"""Tests for the formatting cases that the recorded traces do not cover."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.etcd.raft.confchange import ChangeSingle, ChangeType
from services.etcd.raft.errors import ConfChangeError
from services.etcd.raft.model import Entry, EntryType, MessageType, ReadState, Ready
from tests.compatibility.raft import describe

singles = st.builds(ChangeSingle, st.sampled_from(ChangeType), st.integers(0, (1 << 64) - 1))


@given(st.lists(singles).map(tuple))
def test_change_notation_round_trips(changes: tuple[ChangeSingle, ...]) -> None:
    assert describe.parse_changes(describe.format_changes(changes)) == changes


@pytest.mark.parametrize("text", ["x1", "v", "1", "v-1", "vx"])
def test_malformed_changes_are_rejected(text: str) -> None:
    with pytest.raises(ConfChangeError):
        describe.parse_changes(text)


def test_malformed_change_entry_shows_the_error() -> None:
    assert "truncated" in describe.entry(Entry(1, 2, EntryType.CONF_CHANGE, b"\x22\x05"))


def test_read_states() -> None:
    ready = Ready(None, None, (ReadState(3, b"ab"),), (), None, (), (), False)
    assert describe.ready(ready) == "Ready MustSync=false:\nReadStates [{3 [97 98]}]\n"


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (MessageType.APP_RESP, "MsgAppResp"),
        (MessageType.PRE_VOTE, "MsgPreVote"),
        (MessageType.STORAGE_APPLY_RESP, "MsgStorageApplyResp"),
        (MessageType.TIMEOUT_NOW, "MsgTimeoutNow"),
    ],
)
def test_message_names(kind: MessageType, text: str) -> None:
    assert kind.text == text
