"""The API of `gear trust`. Every route responds with the rules that apply afterwards."""

from __future__ import annotations

import base64
import json
import re
from pathlib import Path
from typing import Any

from services.containers.api.errors import Conflict, Invalid
from services.containers.api.messages import Request, Response, known_fields
from services.containers.trust import keys, names, policy, store
from services.lib import proc
from services.lib.machine import image_policy, podman

ROOT = Path("/")

_LOOKASIDE = re.compile(r"(?:https?://[^/\s]|file:///)\S*")
_SEVERAL_SIGSTORE_KEYS_SINCE = (5, 3)
_NAMED_IMAGES = 5


def list_rules(request: Request) -> Response:
    """List the signature rules for images."""
    return _report()


def add_rule(request: Request) -> Response:
    """Add a signature rule for images."""
    types = {"Prefix": str, "Key": str, "Lookaside": str, "Unsigned": bool, "Archives": bool}
    fields = known_fields(request.json(), "the request", **types)
    prefix = _prefix(fields.get("Prefix", ""), fields.get("Archives", False))
    if bool(fields.get("Key")) == fields.get("Unsigned", False):
        raise Invalid("give either a key or --unsigned")
    if not fields.get("Key"):
        if fields.get("Lookaside"):
            raise Invalid("--lookaside is for GPG keys only")
        with store.change(ROOT) as rules:
            policy.exempt(rules, prefix)
        return _report()
    if not prefix:
        raise Invalid("archives carry no signatures", "use --archives with --unsigned")
    is_first_key = _add_keys(prefix, _decode(fields["Key"]), fields.get("Lookaside", ""))
    return _report(_stored_images_warning() if is_first_key else [])


def _add_keys(prefix: str, new_keys: list[keys.Key], lookaside: str) -> bool:
    """Trust keys, and return whether the prefix had none before."""
    if lookaside and new_keys[0].kind != "gpg":
        raise Invalid("--lookaside is for GPG keys only", "sigstore signatures are in the registry")
    if lookaside and not _LOOKASIDE.fullmatch(lookaside):
        raise Invalid(f"{lookaside!r} is not an https://, http:// or file:/// URL")
    with store.change(ROOT, new_keys, {prefix: lookaside.rstrip("/")}) as rules:
        is_new = prefix not in policy.ours(rules)
        for key in new_keys:
            policy.add_key(rules, prefix, key.kind, key.fingerprint)
        # A requirement has `keyPaths` only if it has more than one key.
        if new_keys[0].kind == "sigstore" and "keyPaths" in policy.ours(rules)[prefix]:
            _require_several_sigstore_keys(prefix)
    return is_new


def remove_rule(request: Request) -> Response:
    """Remove the signature rule for `prefix`, one `key` of it, or the rule for `archives`."""
    prefix = _prefix(request.query.get("prefix", ""), request.flag("archives"))
    with store.change(ROOT) as rules:
        if prefix:
            policy.remove(rules, prefix, request.query.get("key", ""))
        else:
            policy.remove_archives(rules)
    return _report()


def _prefix(text: str, archives: bool) -> str:
    """Return the prefix that a request names, or "" if the request is about archives."""
    if bool(text) == archives:
        raise Invalid("give either --prefix REGISTRY/PATH or --archives")
    return names.parse_prefix(text) if text else ""


def _decode(text: str) -> list[keys.Key]:
    try:
        data = text.encode() if "-----BEGIN " in text else base64.b64decode(text, validate=True)
    except ValueError:
        raise Invalid("the field Key must be PEM, ASCII armor or base64") from None
    return keys.parse(data, "the key")


def _require_several_sigstore_keys(prefix: str) -> None:
    """Raise Conflict unless podman supports several sigstore keys for one prefix.

    An older podman would take the whole policy for invalid, and refuse every image.
    """
    version = podman.run("--version").text.split()[-1]
    major_minor = tuple(map(int, re.findall(r"\d+", version)[:2]))
    if major_minor < _SEVERAL_SIGSTORE_KEYS_SINCE:
        raise Conflict(
            f"podman {version} accepts only one sigstore key for a prefix",
            "remove the old key first",
            command=f"gear trust --remove --prefix {prefix}",
        )


def _stored_images_warning() -> list[str]:
    """Name the stored images that the policy would not accept unsigned."""
    try:
        images = json.loads(podman.run("images", "--format=json").stdout)
    except proc.ProgramError as error:
        return [f"cannot list the stored images, which podman does not verify: {error.message}"]
    rules = image_policy.read(ROOT)
    all_names = {name for image in images for name in image.get("Names") or []}
    stored = sorted(
        name
        for name in all_names
        if not name.startswith("localhost/")
        and not image_policy.accepts_anything(policy.for_image(rules, name))
    )
    if not stored:
        return []
    more = f" and {len(stored) - _NAMED_IMAGES} more" if len(stored) > _NAMED_IMAGES else ""
    return [
        "podman verifies images when it pulls them, and still runs those that it has stored:"
        f" {', '.join(stored[:_NAMED_IMAGES])}{more}; remove them with `podman rmi`"
    ]


def _report(warnings: list[str] | None = None) -> Response:
    rules = store.rules(ROOT)
    all_warnings = [
        *(warnings or []),
        *_missing_lookasides(rules),
        *image_policy.engine_warnings(ROOT),
    ]
    enforced = image_policy.is_set(image_policy.read(ROOT))
    return Response({"Enforced": enforced, "Rules": rules, "Warnings": all_warnings})


def _missing_lookasides(rules: list[dict[str, Any]]) -> list[str]:
    prefixes = {
        rule["Prefix"] for rule in rules if "Fingerprint" in rule and rule.get("Lookaside") == ""
    }
    return [
        f"{prefix} has no --lookaside URL: podman finds its GPG signatures only in"
        " /var/lib/containers/sigstore, or in a registry that serves them"
        for prefix in sorted(prefixes)
    ]
