"""The `role` commands."""

from __future__ import annotations

from services.etcd.ctl.v2.errors import CommandError
from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_out
from services.etcd.ctl.v2.settings import connect_auth
from services.etcd.v2.client.auth import Auth, Change, Permissions
from services.etcd.v2.client.errors import ClientError
from services.etcd.v2.client.wire import canonical_path


def list_roles(invocation: Invocation) -> None:
    """Print the names of all roles."""
    invocation.expect_args(0)
    print_out(*connect_auth(invocation).roles())


def add(invocation: Invocation) -> None:
    """Create a role."""
    api, role = _api_and_role(invocation)
    if _exists(api, role):
        raise CommandError(f"Role {role} already exists")
    api.add_role(role)
    print_out(f"Role {role} created")


def _exists(api: Auth, role: str) -> bool:
    try:
        api.permissions_of(role)
    except ClientError:
        return False  # If the cause is not a missing role, the next request reports it.
    return True


def get(invocation: Invocation) -> None:
    """Print the permissions of a role."""
    api, role = _api_and_role(invocation)
    read, write = api.permissions_of(role)
    print_out(f"Role: {role}")
    print_out("KV Read:", *(f"\t{path}" for path in read))
    print_out("KV Write:", *(f"\t{path}" for path in write))


def remove(invocation: Invocation) -> None:
    """Delete a role."""
    api, role = _api_and_role(invocation)
    api.remove_role(role)
    print_out(f"Role {role} removed")


def grant(invocation: Invocation) -> None:
    """Grant a role access to a path."""
    _change_permissions(invocation, "grant", "granted")


def revoke(invocation: Invocation) -> None:
    """Revoke a role's access to a path."""
    _change_permissions(invocation, "revoke", "revoked")


def _change_permissions(invocation: Invocation, change: Change, participle: str) -> None:
    paths = _permissions_of(invocation)
    api, role = _api_and_role(invocation)
    before = api.permissions_of(role)
    after = api.change_permissions(role, change, paths)
    # Upstream prints no separator between the two sentences.
    unchanged = f"Role unchanged; already {participle}" if after == before else ""
    print_out(f"{unchanged}Role {role} updated")


def _permissions_of(invocation: Invocation) -> Permissions:
    path = invocation.get_string("path")
    if not path:
        raise CommandError("No path specified; please use `--path`")
    if canonical_path(path) != path:
        raise CommandError(f"Not canonical path; please use `--path={canonical_path(path)}`")
    read, write, both = map(invocation.get_bool, ("read", "write", "readwrite"))
    if (read, write, both).count(True) != 1:
        raise CommandError("Please specify exactly one of --read, --write or --readwrite")
    return Permissions([path] if read or both else [], [path] if write or both else [])


def _api_and_role(invocation: Invocation) -> tuple[Auth, str]:
    missing = "Please provide a role name"
    (role,) = invocation.expect_args(1, missing)
    if not role:
        raise CommandError(missing)
    return connect_auth(invocation), role
