"""The `auth` commands."""

from __future__ import annotations

import sys

from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_err, print_out
from services.etcd.ctl.v2.settings import connect_auth
from services.etcd.v2.client.auth import Auth
from services.etcd.v2.client.errors import ClientError


def enable(invocation: Invocation) -> None:
    """Enable authentication."""
    invocation.expect_args(0)
    auth = connect_auth(invocation)
    # Warn only on a terminal, so that scripts get exactly upstream's output.
    warns = sys.stderr.isatty() and _guest_gets_all_keys(auth)
    auth.set_enabled(True)
    print_out("Authentication Enabled")
    if warns:
        print_err(
            "warning: clients without credentials have the role guest, which may use all keys",
            "hint: etcdctl -u root role revoke guest --path '/*' --readwrite",
        )


def _guest_gets_all_keys(auth: Auth) -> bool:
    """Return whether the role guest will be able to read all keys.

    If the role is missing, enabling authentication creates it with access to all keys.
    """
    try:
        return "guest" not in auth.roles() or "/*" in auth.permissions_of("guest").read
    except ClientError:
        return False  # Enabling fails too, and says why.


def disable(invocation: Invocation) -> None:
    """Disable authentication."""
    invocation.expect_args(0)
    connect_auth(invocation).set_enabled(False)
    print_out("Authentication Disabled")
