"""The `auth` commands."""

from __future__ import annotations

from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_out
from services.etcd.ctl.v2.settings import connect_auth


def enable(invocation: Invocation) -> None:
    """Enable authentication."""
    invocation.expect_args(0)
    connect_auth(invocation).set_enabled(True)
    print_out("Authentication Enabled")


def disable(invocation: Invocation) -> None:
    """Disable authentication."""
    invocation.expect_args(0)
    connect_auth(invocation).set_enabled(False)
    print_out("Authentication Disabled")
