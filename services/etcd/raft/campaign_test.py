"""Tests that a node with unapplied configuration changes does not campaign."""

from __future__ import annotations

import pytest

from services.etcd.raft.confchange import ChangeType, ConfChange
from services.etcd.raft.config import Config
from services.etcd.raft.model import Message, MessageType, Role
from services.etcd.raft.node import Node
from services.etcd.raft.node_test import Group
from tests.simulators.raft import broken_rules


class LateApplier(Group):
    """A group in which node 2 persists entries but never applies them."""

    def __init__(self) -> None:
        super().__init__(3)
        settings = Config(
            id=2,
            storage=self.storages[2],
            random_below=lambda n: 0,
            applied=1,
            async_storage_writes=True,
        )
        self.nodes[2] = Node(settings)

    def _work(self, node_id: int) -> tuple[Message, ...]:
        node = self.nodes[node_id]
        if node_id != 2 or not node.has_ready():
            return super()._work(node_id)
        messages: list[Message] = []
        for message in node.ready().messages:
            if message.type is MessageType.STORAGE_APPEND:
                self.storages[2].append(message.entries)
                messages += message.responses
            elif message.type is not MessageType.STORAGE_APPLY:
                messages.append(message)
        return tuple(messages)


@pytest.mark.parametrize("broken", [False, True])
def test_node_with_unapplied_conf_change_does_not_campaign(
    broken: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a node that is two changes behind could win with votes from removed nodes."""
    if broken:
        broken_rules.campaign_with_an_unapplied_change(monkeypatch)
    group = LateApplier()
    leader = group.elect(1)
    # Node 3 is partitioned, and messages from removed nodes are dropped.
    group.passes = lambda message: message.to < 3 and message.sender in leader.conf_state.voters
    for node in (3, 2):
        leader.propose_conf_change(ConfChange(ChangeType.REMOVE_NODE, node).as_v2())
        group.settle()
    assert leader.conf_state.voters == (1,)
    group.passes = lambda message: (
        message.sender == message.to
        or 1
        not in (
            message.sender,
            message.to,
        )
    )
    group.nodes[2].campaign()
    leader.propose(b"x")
    group.settle()
    assert group.data(1)[-1] == b"x"
    assert (group.nodes[2].soft_state.role is Role.LEADER) is broken
