"""Tests of how a member recognizes an address that leads back to it."""

import socket
from contextlib import ExitStack

import pytest

from services.cluster.setup.etcd_api import LOOPBACK, Etcd
from services.lib.machine.identity import Paths


@pytest.mark.parametrize("leads_back", [True, False])
def test_an_address_behind_nat_that_changes_the_source_port(monkeypatch, tmp_path, leads_back):
    connect = socket.create_connection
    with ExitStack() as stack:
        own = stack.enter_context(socket.create_server((LOOPBACK, 0))).getsockname()
        gateway = stack.enter_context(socket.create_server((LOOPBACK, 0))).getsockname()

        def through_gateway(address, timeout):
            if leads_back:
                stack.enter_context(connect(own))
            return connect(gateway)

        for _ in range(10):  # Its usual clients are no evidence.
            stack.enter_context(connect(own))
        monkeypatch.setattr(socket, "create_connection", through_gateway)
        assert Etcd(LOOPBACK, Paths(tmp_path)).is_this_machine(own[1]) == leads_back
