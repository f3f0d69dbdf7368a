"""The files of `gear trust`.

Keys are written before the policy that names them, and deleted after it. The policy is replaced
atomically, so after a power cut either the old rules or the new rules apply.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from services.containers.trust import policy, registries
from services.containers.trust.keys import Key
from services.lib import files
from services.lib.machine import image_policy
from services.lib.machine.image_policy import Policy
from services.lib.runtime import locks

_KEYS = policy.KEY_DIRECTORY.lstrip("/")
_BEFORE = f"{_KEYS}/policy-before.json"
"""The policy before the first key. It exists while the default `reject` is gear's doing."""


@contextmanager
def change(
    root: Path, keys: Sequence[Key] = (), lookasides: Mapping[str, str] | None = None
) -> Iterator[Policy]:
    """Yield the policy to edit, then store it with `keys` and the prefixes' new lookaside URLs."""
    directory = (root / image_policy.PATH).parent
    directory.mkdir(parents=True, exist_ok=True)
    with locks.held(directory):
        old = image_policy.read(root)
        new = copy.deepcopy(old)
        yield new
        prefixes = policy.ours(new)
        registries_yaml = _registries_yaml(root, new, lookasides or {})
        before_file = root / _BEFORE
        # The first key makes the default `reject`, and the removal of the last key undoes that.
        if prefixes and not policy.ours(old) and image_policy.accepts_anything(old["default"]):
            _write(before_file, _encode(old))
            policy.close(new)
        elif not prefixes and before_file.exists():
            policy.reopen(new, json.loads(before_file.read_bytes()))
        for key in keys:
            _write(root / policy.key_path(key.kind, key.fingerprint).lstrip("/"), key.data)
        registries_file = root / registries.DIRECTORY / registries.OUR_FILE
        if registries_yaml:
            _write(registries_file, registries_yaml.encode())
        if new != old:
            _write((root / image_policy.PATH).resolve(), _encode(new))
        if not registries_yaml:
            registries_file.unlink(missing_ok=True)
        if not prefixes:
            before_file.unlink(missing_ok=True)
        _delete_unused_keys(root, old, new)


def _registries_yaml(root: Path, new: Policy, urls: Mapping[str, str]) -> str:
    kinds = {prefix: policy.KINDS[rule["type"]] for prefix, rule in policy.ours(new).items()}
    return registries.render(
        registries.read(root),
        sigstore=[prefix for prefix, kind in kinds.items() if kind == "sigstore"],
        gpg={prefix: urls.get(prefix, "") for prefix, kind in kinds.items() if kind == "gpg"},
    )


def _delete_unused_keys(root: Path, old: Policy, new: Policy) -> None:
    for path in _key_paths(old) - _key_paths(new):
        if policy.is_ours({"keyPath": path}):
            (root / path.lstrip("/")).unlink(missing_ok=True)


def rules(root: Path) -> list[dict[str, Any]]:
    """Return the policy as a list, with an entry for each key and the default last."""
    sections = registries.read(root)
    listed = []
    for transport, scope, requirements in image_policy.scopes(image_policy.read(root)):
        for requirement in requirements:
            # All requirements of a scope must be met, so ACCEPT has no effect beside others.
            if requirement == image_policy.ACCEPT and len(requirements) > 1:
                continue
            kinds = {**policy.KINDS, "insecureAcceptAnything": "unsigned"}
            kind = kinds.get(requirement["type"], requirement["type"])
            rule = {"Transport": transport, "Prefix": scope, "Type": kind}
            if kind == "gpg":
                rule["Lookaside"] = registries.lookaside(sections, scope)
            listed += _for_each_key(rule, requirement)
    return listed


def _for_each_key(rule: dict[str, Any], requirement: dict[str, Any]) -> list[dict[str, Any]]:
    paths = policy.key_paths(requirement)
    if policy.is_ours(requirement):
        return [{**rule, "Key": path, "Fingerprint": Path(path).stem} for path in paths]
    return [{**rule, "Key": path} for path in paths] or [rule]


def _key_paths(rules: Policy) -> set[str]:
    requirements = (item for _, _, of_scope in image_policy.scopes(rules) for item in of_scope)
    return {path for requirement in requirements for path in policy.key_paths(requirement)}


def _encode(rules: Policy) -> bytes:
    return f"{json.dumps(rules, indent=4)}\n".encode()


def _write(path: Path, data: bytes) -> None:
    """Write a file that everybody can read, because rootless podman applies the policy too."""
    if not path.parent.exists():
        path.parent.mkdir()
        path.parent.chmod(0o755)
    files.write(path, data, mode=0o644)
