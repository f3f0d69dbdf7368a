"""The `user` commands."""

from __future__ import annotations

from services.etcd.ctl.v2.errors import CommandError
from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_out
from services.etcd.ctl.v2.settings import ask_password, connect_auth
from services.etcd.v2.client.auth import Auth, Change

_PROMPT = "New password: "


def list_users(invocation: Invocation) -> None:
    """Print the names of all users."""
    invocation.expect_args(0)
    print_out(*connect_auth(invocation).users())


def add(invocation: Invocation) -> None:
    """Create a user. Ask for the password unless it follows the name."""
    api, argument = _api_and_user(invocation)
    user, colon, password = argument.partition(":")
    api.set_password(user, password if colon else ask_password(_PROMPT))
    print_out(f"User {user} created")


def get(invocation: Invocation) -> None:
    """Print the roles of a user."""
    api, user = _api_and_user(invocation)
    roles = api.roles_of(user)
    # Upstream prints one extra space for each role.
    print_out(f"User: {user}", f"Roles: {' ' * len(roles)}{' '.join(roles)}")


def remove(invocation: Invocation) -> None:
    """Delete a user."""
    api, user = _api_and_user(invocation)
    api.remove_user(user)
    print_out(f"User {user} removed")


def passwd(invocation: Invocation) -> None:
    """Change the password of a user."""
    api, user = _api_and_user(invocation)
    password = ask_password(_PROMPT)
    api.roles_of(user)  # Fail for a mistyped name, which the next request would create.
    api.set_password(user, password)
    print_out("Password updated")


def grant(invocation: Invocation) -> None:
    """Grant roles to a user."""
    _change_roles(invocation, "grant")


def revoke(invocation: Invocation) -> None:
    """Revoke roles from a user."""
    _change_roles(invocation, "revoke")


def _change_roles(invocation: Invocation, change: Change) -> None:
    # etcd's manual separates roles with commas, although upstream's etcdctl does not split them.
    roles = [role for each in invocation.get_list("roles") for role in each.split(",") if role]
    if not roles:
        raise CommandError("No roles specified; please use `--roles`")
    api, user = _api_and_user(invocation)
    api.change_roles(user, change, roles)
    print_out(f"User {user} updated")


def _api_and_user(invocation: Invocation) -> tuple[Auth, str]:
    missing = "Please provide a username"
    (user,) = invocation.expect_args(1, missing)
    if not user:
        raise CommandError(missing)
    return connect_auth(invocation), user
