"""Read podman's signature policy (containers-policy.json(5)).

A policy has a `default` list of requirements, and under `transports` a list for each scope of each
transport. An image must meet every requirement of its most specific scope.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from services.lib.errors import StrakeError
from services.lib.text import textfile

Policy = dict[str, Any]
Requirement = dict[str, Any]

PATH = "etc/containers/policy.json"
ACCEPT: Requirement = {"type": "insecureAcceptAnything"}
REJECT: Requirement = {"type": "reject"}

_VENDOR_PATH = "usr/share/containers/policy.json"
_DOCKER_ENGINE = ("run/strake/extensions/enabled/docker", "usr/bin/dockerd", "usr/sbin/dockerd")


def read(root: Path = Path("/")) -> Policy:
    """Return the machine's policy. Without a file, that is one that accepts everything."""
    for path in (root / PATH, root / _VENDOR_PATH):
        if path.exists():
            return _parse(textfile.read(path), path)
    return {"default": [ACCEPT]}


def _parse(text: str, path: Path) -> Policy:
    try:
        policy: Policy = json.loads(text, object_pairs_hook=_without_duplicates)
        lists = [requirements for _, _, requirements in scopes(policy)]
        if all(
            isinstance(requirements, list) and all(item["type"] for item in requirements)
            for requirements in lists
        ):
            return policy
    except ValueError as error:
        raise StrakeError(f"{path} is not valid JSON: {error}", "correct the file") from None
    except (AttributeError, KeyError, TypeError):
        pass
    raise StrakeError(f"{path} is not a signature policy", "see containers-policy.json(5)")


def _without_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    names = [name for name, _ in pairs]
    for name in names:
        if names.count(name) > 1:
            raise ValueError(f"{name!r} occurs twice in one object")
    return dict(pairs)


def scopes(policy: Policy) -> Iterator[tuple[str, str, list[Requirement]]]:
    """Yield each transport, scope and list of requirements. The default comes last, unnamed."""
    for transport, table in policy.get("transports", {}).items():
        for scope, requirements in table.items():
            yield transport, scope, requirements
    yield "", "", policy["default"]


def accepts_anything(requirements: list[Requirement]) -> bool:
    return bool(requirements) and all(requirement == ACCEPT for requirement in requirements)


def is_set(policy: Policy) -> bool:
    """Return whether the policy refuses any image."""
    return not all(accepts_anything(requirements) for _, _, requirements in scopes(policy))


def engine_warnings(root: Path = Path("/")) -> list[str]:
    """Return a warning if a policy is set and Docker Engine is present. Never raises."""
    try:
        ignored = any((root / path).exists() for path in _DOCKER_ENGINE) and is_set(read(root))
    except (StrakeError, OSError) as error:
        return [str(error)]
    if not ignored:
        return []
    return [f"Docker Engine ignores the signature policy in /{PATH}: it runs unsigned images"]
