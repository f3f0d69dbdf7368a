"""PUT, GET and DELETE /keys, and the findings of `gear clean`.

A *target* is a container or a repository, and has an account of its own. A *grant* gives one key
access to a target.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from services.containers.accounts import access, keys
from services.containers.accounts.access import CONTAINER, REPOSITORY, Grant, Target
from services.containers.api.errors import Invalid, NotFound
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Request, Response, known_fields
from services.containers.lifecycle import store
from services.containers.lifecycle.clean import Finding
from services.containers.model.names import check_name
from services.containers.repositories import repository
from services.lib.text.plural import counted


def add_keys(request: Request) -> Response:
    """Give SSH keys access to containers and repositories.

    Add every key to every target. A key that a target has already gets the new settings.
    """
    fields = known_fields(
        request.json(), "the request", Keys=list, Permissions=list, Containers=list
    )
    new_keys = _keys(fields)
    permissions = _permissions(fields)
    if not new_keys:
        raise Invalid("the request has no keys")
    with store.locked(request.progress):
        wanted = {}
        for target, write in permissions.items():
            _require(target)
            access.check_account(target)
            by_data = {grant.key.data: grant for grant in access.grants(target)}
            by_data |= {key.data: Grant(key, write) for key in new_keys}
            wanted[target] = list(by_data.values())
        _save_all(wanted)
    return _report(wanted)


def remove_keys(request: Request) -> Response:
    """Revoke the access of SSH keys to containers and repositories."""
    types = {"Keys": list, "Permissions": list, "Containers": list}
    fields = known_fields(request.json(), "the request", **types, Fingerprints=list, All=bool)
    unwanted = [str(fingerprint) for fingerprint in fields.get("Fingerprints", ())]
    unwanted += [key.fingerprint for key in _keys(fields)]
    if bool(unwanted) == fields.get("All", False):
        raise Invalid("name the keys to remove, or ask for all of them")
    with store.locked(request.progress):
        wanted: dict[Target, list[Grant]] = {}
        present: set[str] = set()
        for target in _permissions(fields):
            _require(target)
            # With `All`, nothing is named in `unwanted`, and no grant is kept.
            grants = access.grants(target) if unwanted else []
            present |= {grant.key.fingerprint for grant in grants}
            wanted[target] = [grant for grant in grants if grant.key.fingerprint not in unwanted]
        # A mistyped fingerprint must not look like a key that was removed.
        for named in fields.get("Fingerprints", ()):
            if str(named) not in present:
                raise NotFound(f"there is no key {named}", "list them", command="gear list-keys")
        for fingerprint in sorted(set(unwanted) - present):
            request.progress(f"The key {fingerprint} had no access")
        with uninterrupted():
            for target, grants in wanted.items():
                access.save(target, grants)
    return _report(wanted)


def list_keys(request: Request) -> Response:
    """List all keys, or those of `?container=NAME` or `?repository=NAME`."""
    named = [
        Target(kind, request.query[kind])
        for kind in (CONTAINER, REPOSITORY)
        if kind in request.query
    ]
    for target in named:
        _require(target)
    return Response(
        _document({target: access.grants(target) for target in named or access.targets()})
    )


def findings() -> Iterator[Finding]:
    """Yield the accounts that are unused or damaged, each with its repair if there is one."""
    for target in sorted({*access.targets(), *access.accounts()}):
        try:
            grants = access.grants(target) if _exists(target) else []
        except store.Damaged as error:
            yield Finding(f"{error.message}; {error.hint}")
            continue
        if not grants:
            yield Finding(f"the account {target.account} is unused", partial(access.revoke, target))
        elif not access.is_intact(target):
            problem = f"the account {target.account} or its authorized_keys differ from its record"
            yield Finding(problem, partial(access.save, target, grants), needs_repair=True)


def _save_all(wanted: Mapping[Target, Sequence[Grant]]) -> None:
    """Save the grants of every target. If one fails, restore those that were already saved."""
    done = []
    with uninterrupted():
        try:
            for target, grants in wanted.items():
                before = access.grants(target)
                access.save(target, grants)
                done.append((target, before))
        except Exception:
            for target, before in done:
                access.save(target, before)
            raise


def _exists(target: Target) -> bool:
    return target.name in (store.names() if target.kind == CONTAINER else repository.names())


def _require(target: Target) -> None:
    """Raise NotFound if the target does not exist."""
    if target.kind == CONTAINER:
        store.get(target.name)
    else:
        repository.get(target.name)


def _keys(fields: Mapping[str, Any]) -> list[keys.Key]:
    parsed = []
    for number, entry in enumerate(fields.get("Keys", ()), 1):
        key = known_fields(entry, f"key {number}", Type=str, Value=str)
        if key.get("Type") != "authorized_keys":
            raise Invalid(f"the Type of key {number} must be authorized_keys")
        parsed += keys.parse(key.get("Value", ""), f"key {number}")
    return parsed


def _permissions(fields: Mapping[str, Any]) -> dict[Target, bool]:
    """Return each target, and whether write access is asked for."""
    write_by_target = {}
    for entry in fields.get("Containers", ()):
        name = known_fields(entry, "a container", Id=str).get("Id", "")
        write_by_target[Target(CONTAINER, name)] = False
    for entry in fields.get("Permissions", ()):
        target, write = _permission(entry)
        write_by_target[target] = write
    if not write_by_target:
        raise Invalid("the request has no Permissions")
    for target in write_by_target:
        check_name(target.name, f"{target.kind} name")
    return write_by_target


def _permission(entry: Any) -> tuple[Target, bool]:
    # Type is read first, because it decides whether With is an object or a container's name.
    items = entry.items() if isinstance(entry, dict) else ()
    kinds = [value for key, value in items if key.lower() == "type"]
    if kinds == [REPOSITORY]:
        subject = known_fields(entry, "a permission", Type=str, With=dict).get("With")
        details = known_fields(subject, "With", Id=str, Write=bool)
        return Target(REPOSITORY, details.get("Id", "")), details.get("Write", False)
    if kinds in ([], [""], [CONTAINER]):
        name = known_fields(entry, "a permission", Type=str, With=str).get("With", "")
        return Target(CONTAINER, name), False
    raise Invalid(f"the Type of a permission must be {CONTAINER} or {REPOSITORY}")


def _document(by_target: Mapping[Target, Sequence[Grant]]) -> dict[str, Any]:
    entries = [
        {
            "Type": target.kind,
            "Id": target.name,
            "User": target.account,
            "Write": write,
            "Fingerprint": key.fingerprint,
            "Comment": key.comment,
            "Value": str(key),
        }
        for target, grants in by_target.items()
        for key, write in grants
    ]
    return {"Keys": entries}


def _report(by_target: Mapping[Target, Sequence[Grant]]) -> Response:
    lines = (
        f"{target.account} has {counted(len(grants), 'key') if grants else 'no keys'}\n"
        for target, grants in by_target.items()
    )
    return Response(_document(by_target), "".join(lines), prefer_text=True)
