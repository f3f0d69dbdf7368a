"""The commands for users, tokens, webhooks, reboot locks and the audit log."""

from __future__ import annotations

import time
from pathlib import Path

from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag
from services.lib.cli.values import integer, words
from services.lib.errors import StrakeError
from services.lib.text import textfile
from services.update_server.ctl.call import (
    EXPORT,
    SCOPE,
    Call,
    Columns,
    Record,
    span,
    table,
    text,
    when,
)
from services.update_server.ctl.client import path
from services.update_server.ctl.flags import UsageError, duration, or_none

_TOKEN_COLUMNS: Columns = {
    "Id": "id",
    "User": "user",
    "Roles": "roles",
    "Expires": when("expires_at"),
    "LastUsed": when("last_used_at"),
    "Label": "label",
}
_WEBHOOK_COLUMNS: Columns = {
    "Id": "id",
    "URL": "url",
    "Actions": "actions",
    "Group": "group_id",
    "Pending": "pending",
    "LastDelivery": when("last_delivery_at"),
    "LastError": "last_error",
}
_LOCK_COLUMNS: Columns = {
    "Lock": "name",
    "Slots": "slots",
    "Waiting": lambda row: len(row["waiting"]),
    "Holder": lambda row: row.get("id"),
    "Alias": lambda row: row.get("alias"),
    "Address": lambda row: row.get("address"),
    "Age": lambda row: span(time.time() - row["since"]) if "since" in row else "",
    "Expiry": lambda row: span(row["expire_after"]) if row.get("expire_after") else "",
}
_AUDIT_COLUMNS: Columns = {
    "Time": when("time"),
    "Actor": "actor",
    "Action": "action",
    "Group": "group_id",
    "Target": "target",
    "Details": lambda row: row["details"] or "",
}
_TOKEN_FIELDS = (
    Flag("label", "What the token is for"),
    Flag("expires-in", "The token's lifetime (default: no limit)", duration),
)
_ROLE_HELP = "viewer, operator, admin or machine, optionally with :GROUP, :APP/GROUP or :APP/*"
_AUDIT_FILTER = (
    *SCOPE,
    Flag("actor", "Only this user, or server"),
    Flag("action", "Only this action, or a pattern such as 'rollout.*'"),
)
_LOCK = Flag("lock", "The lock group", default="default")
_EXPIRY = Flag(
    "expire-after",
    "Free a slot this long after its holder's last request, or none (default: as it was)",
    or_none(duration),
)


def _whoami(call: Call) -> None:
    call.table({"User": "user", "Roles": "roles"}, call.client.get("whoami"))


def _create_token(call: Call) -> None:
    """Run `token create`, or `admin-user create`, which has no --role and means admin."""
    roles = ["admin"] if call["role"] is None else call["role"]
    new = {"user": call.arguments[0], "roles": roles, **call.given(_TOKEN_FIELDS)}
    token = call.client.send("POST", "tokens", new)
    call.report(token, token["token"])


def _list_tokens(call: Call) -> None:
    call.table(_TOKEN_COLUMNS, call.items("tokens"))


def _revoke_token(call: Call) -> None:
    (name,) = call.arguments
    call.client.send("DELETE", path("tokens", name))
    call.report({"id": name}, f"revoked token {name}")


def _list_users(call: Call) -> None:
    """List the users that have a token. Machine credentials are tokens too, and are left out."""
    people = [
        entry for entry in call.items("tokens") if not entry["roles"][0].startswith("machine")
    ]
    names = sorted({token["user"] for token in people})
    call.report([{"user": name} for name in names], *map(text, names))


def _delete_user(call: Call) -> None:
    (name,) = call.arguments
    call.client.send("DELETE", path("users", name))
    call.report({"user": name}, f"User {name} deleted")


def _create_webhook(call: Call) -> None:
    new = {"url": call["url"], "actions": call["actions"], **call.given(SCOPE)}
    if call["secret-file"]:
        new["secret"] = textfile.read(Path(call["secret-file"])).strip()
        if not new["secret"]:
            raise UsageError(f"{call['secret-file']} is empty")
    hook = call.client.send("POST", "webhooks", new | {"actions": new["actions"] or ["*"]})
    columns = {"Id": "id", "URL": "url", "Actions": "actions"}
    call.table(columns if call["secret-file"] else columns | {"Secret": "secret"}, hook)


def _list_webhooks(call: Call) -> None:
    call.table(_WEBHOOK_COLUMNS, call.items("webhooks"))


def _test_webhook(call: Call) -> None:
    result = call.client.send("POST", path("webhooks", *call.arguments, "test"))
    if result["error"]:
        raise StrakeError(f"the delivery failed: {result['error']}")
    call.report(result, "the webhook accepted the delivery")


def _delete_webhook(call: Call) -> None:
    (name,) = call.arguments
    call.client.send("DELETE", path("webhooks", name))
    call.report({"id": name}, f"deleted webhook {name}")


def _list_locks(call: Call) -> None:
    locks = call.items("locks")
    # One row for each holder. A lock group without holders gets one row with empty holder columns.
    rows: list[Record] = [
        {**lock, **holder} for lock in locks for holder in lock["holders"] or [{}]
    ]
    call.report(locks, *table(_LOCK_COLUMNS, rows))


def _release_lock(call: Call) -> None:
    (holder,) = call.arguments
    name, client = _find_slot(call, holder)
    call.client.send("DELETE", path("locks", name, "holders", client))
    call.report({"name": name, "holder": holder}, f"released the slot of {holder}")


def _find_slot(call: Call, holder: str) -> tuple[str, str]:
    """Return the lock group and the lock ID of the slot that `holder` names.

    A machine needs a slot of a lock group to reboot. Its *lock ID* is the ID that it has sent with
    that request. `holder` is first compared with the lock IDs and the machine IDs of all machines
    that have a slot. Only if none matches is `holder` compared with their aliases. With --lock,
    only that lock group is searched.
    """
    locks = [lock for lock in call.items("locks") if call["lock"] in (None, lock["name"])]
    matches = _matching_slots(locks, holder)
    if not matches:
        where = f" in the lock group {call['lock']}" if call["lock"] else ""
        raise StrakeError(f"{holder} holds no slot{where}", "see the holders with `lock list`")
    if len(matches) > 1:
        hint = "name one by its ID and --lock, which `lock list` shows"
        raise StrakeError(f"{holder} names the holders of {len(matches)} slots", hint)
    return matches[0]


def _matching_slots(locks: list[Record], holder: str) -> list[tuple[str, str]]:
    slots = [(lock["name"], client) for lock in locks for client in lock["holders"]]
    matches = [
        (name, client["id"])
        for name, client in slots
        if holder in (client["id"], client["machine_id"])
    ]
    # If the ID has slots in several lock groups, and one is the default group, that slot is meant.
    matches = [(name, lock_id) for name, lock_id in matches if name == _LOCK.default] or matches
    return matches or [(name, client["id"]) for name, client in slots if holder == client["alias"]]


def _set_slots(call: Call) -> None:
    try:
        slots = integer(call.arguments[0])
    except ValueError as error:
        raise UsageError(f"invalid number of slots {call.arguments[0]!r}: {error}") from None
    lock = call.client.send(
        "PUT", path("locks", call["lock"]), {"slots": slots, **call.given((_EXPIRY,))}
    )
    line = f"slots of {lock['name']} set to {lock['slots']}"
    if lock.get("expire_after"):
        line += f"; a slot expires after {span(lock['expire_after'])}"
    call.report(lock, line)


def _delete_lock(call: Call) -> None:
    call.client.send("DELETE", path("locks", call["lock"]))
    call.report({"name": call["lock"]}, f"deleted lock group {call['lock']}")


def _list_audit(call: Call) -> None:
    call.table(_AUDIT_COLUMNS, call.pages("audit", call["limit"], **call.given(_AUDIT_FILTER)))


def _export_audit(call: Call) -> None:
    call.export("audit", **call.given(_AUDIT_FILTER))


COMMANDS = (
    Command("lock", "", "Show and release the slots of FleetLock's reboot locks."),
    Command("lock list", "", "List the lock groups and their holders.", _list_locks),
    Command(
        "lock release",
        "HOLDER",
        "Take a slot from its holder, which is named by its ID or alias.",
        _release_lock,
        (Flag("lock", "The lock group (default: the holder's)"),),
    ),
    Command("lock set-slots", "NUMBER", "Set the number of slots.", _set_slots, (_LOCK, _EXPIRY)),
    Command("lock delete", "", "Delete a lock group that has no holders.", _delete_lock, (_LOCK,)),
    Command("audit", "", "Read the audit log."),
    Command(
        "audit list",
        "",
        "List entries, newest first.",
        _list_audit,
        (*_AUDIT_FILTER, Flag("limit", "The most entries to show, or 0 for all", integer, 100)),
    ),
    Command("audit export", "", "Export as CSV or JSON.", _export_audit, (*_AUDIT_FILTER, *EXPORT)),
    Command("admin-user", "", "Manage users."),
    Command(
        "admin-user create",
        "USER",
        "Print a new token with the role admin for a user.",
        _create_token,
        _TOKEN_FIELDS,
    ),
    Command("admin-user list", "", "List the users that have a token.", _list_users),
    Command("admin-user delete", "USER", "Revoke a user's tokens and sessions.", _delete_user),
    Command("token", "", "Manage API tokens and machine credentials."),
    Command(
        "token create",
        "USER",
        "Print a new token for a user.",
        _create_token,
        (Flag("role", _ROLE_HELP, words, required=True, repeated=True), *_TOKEN_FIELDS),
    ),
    Command("token list", "", "List the tokens, without their secrets.", _list_tokens),
    Command("token revoke", "ID", "Revoke a token.", _revoke_token),
    Command("whoami", "", "Show the token's user and roles.", _whoami),
    Command("webhook", "", "Manage webhooks, which receive audit entries."),
    Command(
        "webhook create",
        "",
        "Create a webhook.",
        _create_webhook,
        (
            Flag("url", "The URL to post to", required=True),
            Flag("actions", "Comma-separated actions or patterns (default: all)", words),
            *SCOPE,
            Flag("secret-file", "A file with the signatures' key (default: print a random one)"),
        ),
    ),
    Command("webhook list", "", "List the webhooks and their last results.", _list_webhooks),
    Command("webhook test", "ID", "Send a test delivery.", _test_webhook),
    Command("webhook delete", "ID", "Delete a webhook.", _delete_webhook),
)
