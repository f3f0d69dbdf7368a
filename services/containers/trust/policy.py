"""Pure queries and edits of a signature policy.

A requirement belongs to gear if all its keys are files in `KEY_DIRECTORY`. The edits leave every
other requirement as it is.

A policy looks like `{"default": [REQUIREMENT], "transports": {TRANSPORT: {SCOPE: [REQUIREMENT]}}}`.
A *scope* is a prefix of image names, and the scope "" is the default of its transport. An image
must meet every *requirement* of the most specific scope that contains it.
"""

from __future__ import annotations

import re
from pathlib import PurePosixPath

from services.containers.api.errors import Conflict, NotFound
from services.containers.trust import names
from services.lib.machine.image_policy import ACCEPT, PATH, REJECT, Policy, Requirement, scopes

KEY_DIRECTORY = "/etc/containers/trusted-keys"
SUFFIXES = {"gpg": ".gpg", "sigstore": ".pub"}
KINDS = {"signedBy": "gpg", "sigstoreSigned": "sigstore"}
ARCHIVES = ("docker-archive", "oci-archive", "oci", "dir", "tarball")
"""The transports of `podman load` and `podman import`."""

_STORAGE = "containers-storage"
_KEY_FILE = re.compile(rf"{KEY_DIRECTORY}/[0-9A-Fa-f]+\.(?:gpg|pub)")
_EDIT = f"edit /{PATH}"


def for_image(policy: Policy, name: str) -> list[Requirement]:
    """Return the requirements for pulling the image with a qualified name."""
    return for_transport(policy, "docker", name, *names.enclosing(names.repository(name)))


def for_transport(policy: Policy, transport: str, *candidates: str) -> list[Requirement]:
    """Return the requirements of the first candidate scope that exists, or else the default."""
    table: dict[str, list[Requirement]] = policy.get("transports", {}).get(transport, {})
    default: list[Requirement] = policy["default"]
    return next((table[scope] for scope in (*candidates, "") if scope in table), default)


def key_paths(requirement: Requirement) -> list[str]:
    single = requirement.get("keyPath")
    return [single] if single else list(requirement.get("keyPaths", []))


def is_ours(requirement: Requirement) -> bool:
    paths = key_paths(requirement)
    return bool(paths) and all(_KEY_FILE.fullmatch(str(path)) for path in paths)


def ours(policy: Policy) -> dict[str, Requirement]:
    """Return gear's requirement for each prefix."""
    return {
        scope: requirement
        for transport, scope, requirements in scopes(policy)
        for requirement in requirements
        if transport == "docker" and is_ours(requirement)
    }


def key_path(kind: str, fingerprint: str) -> str:
    return f"{KEY_DIRECTORY}/{fingerprint}{SUFFIXES[kind]}"


def add_key(policy: Policy, prefix: str, kind: str, fingerprint: str) -> None:
    """Accept signatures by one more key. Any one of a prefix's keys is enough."""
    requirements = _table(policy, "docker").setdefault(prefix, [])
    for other in requirements:
        if other != ACCEPT and not is_ours(other):
            raise Conflict(
                f"{prefix} has a {other['type']} rule that gear did not write",
                f"podman would apply both rules: {_EDIT}, or use a longer prefix",
            )
    requirement = ours(policy).get(prefix)
    if requirement is None:
        requirement = _new_requirement(kind)
        requirements.append(requirement)
    elif KINDS[requirement["type"]] != kind:
        raise Conflict(
            f"{prefix} has a {KINDS[requirement['type']]} key, and podman cannot accept one of two"
            " kinds of signature",
            "use a longer prefix, or remove that key first",
            command=f"gear trust --remove --prefix {prefix}",
        )
    _set_paths(requirement, [*key_paths(requirement), key_path(kind, fingerprint)])


def _new_requirement(kind: str) -> Requirement:
    if kind == "gpg":
        return {"type": "signedBy", "keyType": "GPGKeys"}
    # cosign signs the repository without a tag, which podman's default would never match.
    return {"type": "sigstoreSigned", "signedIdentity": {"type": "matchRepository"}}


def _set_paths(requirement: Requirement, paths: list[str]) -> None:
    """Use `keyPath` for a single key, because old versions of podman do not know `keyPaths`."""
    paths = list(dict.fromkeys(paths))
    requirement.pop("keyPath", None)
    requirement.pop("keyPaths", None)
    if len(paths) == 1:
        requirement["keyPath"] = paths[0]
    else:
        requirement["keyPaths"] = paths


def remove(policy: Policy, prefix: str, fingerprint: str = "") -> None:
    """Remove one key of a prefix, or all its keys, or else its exemption from signatures.

    `fingerprint` may be the beginning or the end of a key's fingerprint.
    """
    requirement = ours(policy).get(prefix)
    if requirement is None and not fingerprint:
        _remove_exemption(policy, "docker", scope=prefix, what=prefix)
        return
    paths = key_paths(requirement or {})
    to_remove = [path for path in paths if _has_fingerprint(path, fingerprint)]
    if requirement is None or not to_remove:
        raise NotFound(f"{prefix} has no key {fingerprint}", "list the keys", command="gear trust")
    if fingerprint and len(to_remove) > 1:
        raise Conflict(f"{fingerprint} matches several keys of {prefix}", "give more digits")
    if kept := [path for path in paths if path not in to_remove]:
        _set_paths(requirement, kept)
    else:
        _discard(policy, "docker", prefix, requirement)


def _has_fingerprint(path: str, part: str) -> bool:
    fingerprint = PurePosixPath(path).stem.lower()
    part = part.lower()
    return fingerprint.startswith(part) or fingerprint.endswith(part)


def exempt(policy: Policy, prefix: str) -> None:
    """Accept unsigned images under a prefix, or from archives if the prefix is empty."""
    transports = ("docker",) if prefix else ARCHIVES
    for transport in transports:
        if _table(policy, transport).setdefault(prefix, [ACCEPT]) == [ACCEPT]:
            continue
        if prefix in ours(policy):
            command = f"gear trust --remove --prefix {prefix}"
            raise Conflict(f"{prefix} has a trusted key", "remove it first", command=command)
        raise Conflict(f"{prefix or transport} has a rule that gear did not write", _EDIT)


def remove_archives(policy: Policy) -> None:
    """Undo `exempt` for archives."""
    _remove_exemption(policy, ARCHIVES[0], scope="", what="archives")
    for transport in ARCHIVES[1:]:
        _discard(policy, transport, "", ACCEPT)


def _remove_exemption(policy: Policy, transport: str, scope: str, what: str) -> None:
    requirements = policy.get("transports", {}).get(transport, {}).get(scope)
    if requirements is None:
        raise NotFound(f"there is no rule for {what}", "list the rules", command="gear trust")
    if requirements != [ACCEPT]:
        raise Conflict(f"gear did not write the rule for {what}", _EDIT)
    _discard(policy, transport, scope, ACCEPT)


def close(policy: Policy) -> None:
    """Refuse what no rule accepts. Stored images can still be pushed and saved."""
    policy["default"] = [REJECT]
    _table(policy, _STORAGE).setdefault("", [ACCEPT])


def reopen(policy: Policy, before: Policy) -> None:
    """Undo `close`, unless the owner has set another default since.

    `before` is the policy as it was before `close`.
    """
    if policy["default"] == [REJECT]:
        policy["default"] = before["default"]
        if "" not in before.get("transports", {}).get(_STORAGE, {}):
            _discard(policy, _STORAGE, "", ACCEPT)


def _table(policy: Policy, transport: str) -> dict[str, list[Requirement]]:
    tables: dict[str, dict[str, list[Requirement]]] = policy.setdefault("transports", {})
    return tables.setdefault(transport, {})


def _discard(policy: Policy, transport: str, scope: str, requirement: Requirement) -> None:
    """Remove a requirement, and the scope and tables that this leaves empty."""
    table = _table(policy, transport)
    if kept := [other for other in table.get(scope, []) if other != requirement]:
        table[scope] = kept
    else:
        table.pop(scope, None)
    if not table:
        del policy["transports"][transport]
    if not policy["transports"]:
        del policy["transports"]
