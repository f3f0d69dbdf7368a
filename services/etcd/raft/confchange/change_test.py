"""Tests for the encoding of configuration changes as entry data."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.etcd.raft.confchange import (
    ChangeSingle,
    ChangeType,
    ConfChange,
    ConfChangeV2,
    Transition,
    change_of_entry,
)
from services.etcd.raft.errors import ConfChangeError
from services.etcd.raft.model import Entry, EntryType

numbers = st.integers(0, (1 << 64) - 1)
kinds = st.sampled_from(ChangeType)
singles = st.builds(ChangeSingle, kinds, numbers)
v1_changes = st.builds(ConfChange, kinds, numbers, st.binary(), numbers)
v2_changes = st.builds(
    ConfChangeV2, st.lists(singles).map(tuple), st.sampled_from(Transition), st.binary()
)


@given(st.one_of(v1_changes, v2_changes))
def test_entry_encoding_round_trips(change: ConfChange | ConfChangeV2) -> None:
    assert change_of_entry(Entry(1, 1, *change.entry())) == change


@given(st.sampled_from((EntryType.CONF_CHANGE, EntryType.CONF_CHANGE_V2)), st.binary())
def test_arbitrary_data_decodes_or_raises_conf_change_error(kind: EntryType, data: bytes) -> None:
    with suppress(ConfChangeError):
        change_of_entry(Entry(1, 1, kind, data))


@pytest.mark.parametrize(
    ("change", "data"),
    [
        pytest.param(ConfChange(ChangeType.ADD_NODE, 3), "10001803", id="add"),
        pytest.param(
            ConfChange(ChangeType.REMOVE_NODE, 300, b"x", 7), "0807100118ac02220178", id="full"
        ),
        pytest.param(ConfChangeV2(), "", id="leave"),
        pytest.param(
            ConfChangeV2((ChangeSingle(ChangeType.ADD_LEARNER_NODE, 4),)),
            "0800120408031004",
            id="v2",
        ),
    ],
)
def test_wire_format(change: ConfChange | ConfChangeV2, data: str) -> None:
    assert change.entry()[1].hex() == data


@pytest.mark.parametrize("data", ["08", "1203", "0880", "0f", "1005", "0a0100", "2005"])
def test_malformed_data_is_rejected(data: str) -> None:
    with pytest.raises(ConfChangeError):
        ConfChangeV2.decode(bytes.fromhex(data + ("10ff" if data.startswith("20") else "")))


ONE = ChangeSingle(ChangeType.ADD_NODE, 1)
OTHER = ChangeSingle(ChangeType.ADD_NODE, 2)


@pytest.mark.parametrize(
    ("change", "enters", "leaves"),
    [
        pytest.param(ConfChangeV2(), False, True, id="empty"),
        pytest.param(ConfChangeV2((ONE,)), False, False, id="one"),
        pytest.param(ConfChangeV2((ONE, OTHER)), True, False, id="two"),
        pytest.param(ConfChangeV2((ONE,), Transition.JOINT_EXPLICIT), True, False, id="explicit"),
    ],
)
def test_joint(change: ConfChangeV2, enters: bool, leaves: bool) -> None:
    assert (change.enters_joint, change.leaves_joint) == (enters, leaves)
