"""`rkt trust`, and the keys that it stores, in rkt's layout.

A configuration directory has `trustedkeys/root.d/FINGERPRINT` for keys that may sign any image,
and `trustedkeys/prefix.d/PREFIX/FINGERPRINT`. An empty file hides a key of an earlier directory.
"""

from __future__ import annotations

import sys
from pathlib import Path

from services.containers.rkt import manifest
from services.containers.rkt.flags import Flags, Settings, Unsupported
from services.containers.trust import download, keys
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.text.redaction import shown_location


def _directory(prefix: str) -> str:
    return f"trustedkeys/prefix.d/{prefix}" if prefix else "trustedkeys/root.d"


def trusted_keys(settings: Settings, name: str) -> list[bytes]:
    """Return the keys that may sign the image with this name."""
    parts = name.split("/")
    key_by_path = {}
    for config in settings.configs:
        for length in range(len(parts) + 1):
            prefix = "/".join(parts[:length])
            for path in (config / _directory(prefix)).glob("*"):
                if path.is_file():
                    key_by_path[path.relative_to(config)] = path.read_bytes()
    return [key for key in key_by_path.values() if key]


def verify(settings: Settings, archive: Path, name: str, signature: bytes, where: str) -> None:
    """Raise StrakeError unless a key that is trusted for `name` has signed the archive."""
    command = f"rkt trust --prefix={name} KEY"
    if not (trusted := trusted_keys(settings, name)):
        raise StrakeError(f"no key is trusted for {name}", "trust its signer", command=command)
    if (signer := keys.signer(archive, signature, trusted)) is None:
        raise StrakeError(
            f"{where} has no valid signature by a key that is trusted for {name}",
            "download it again, or trust its signer",
            command=command,
        )
    print(f"image: signature verified:\n  {signer}", file=sys.stderr)


def trust(flags: Flags, settings: Settings) -> None:
    prefix = flags.last("prefix").rstrip("/")
    if bool(prefix) == flags.switch("root"):
        raise StrakeError("give either --prefix or --root")
    if prefix and not manifest.IDENTIFIER.fullmatch(prefix):
        raise StrakeError(f"{prefix!r} is not a valid prefix", "write it like example.com/app")
    if not flags.arguments:
        raise Unsupported("the discovery of keys", "give the key's file or https:// URL")
    allows_http = flags.switch("insecure-allow-http") or "pubkey" in settings.insecure
    for location in flags.arguments:
        source = shown_location(location)
        if source.startswith("http://") and not allows_http:
            raise StrakeError(f"{source} is not HTTPS", "add --insecure-allow-http to accept that")
        data = download.small_file(location, verify_tls="pubkey" not in settings.insecure)
        for key in keys.parse(data, source):
            _require_gpg(key, source)
            is_trusted_host = settings.trusts_https and source.startswith("https://")
            skips_review = flags.switch("skip-fingerprint-review") or is_trusted_host
            _review(key, prefix, source, skip=skips_review)
            _store(key, prefix, settings)


def _require_gpg(key: keys.Key, source: str) -> None:
    if key.kind != "gpg":
        command = f"gear trust --prefix REGISTRY/PATH {source}"
        raise StrakeError(f"{source} is not a GPG key", "use gear", command=command)


def _store(key: keys.Key, prefix: str, settings: Settings) -> None:
    path = settings.configs[-1] / _directory(prefix) / key.fingerprint.lower()
    path.parent.mkdir(parents=True, exist_ok=True)
    files.write(path, key.data, mode=0o644)
    subject = f'key for prefix "{prefix}"' if prefix else "root key"
    print(f'Added {subject} at "{path}"')


def _review(key: keys.Key, prefix: str, source: str, skip: bool) -> None:
    groups = [key.fingerprint[start : start + 4] for start in range(0, len(key.fingerprint), 4)]
    print(f'pubkey: prefix: "{prefix}"\nkey: "{source}"', file=sys.stderr)
    print(f"gpg key fingerprint is: {' '.join(groups)}\n\t{key.owner}", file=sys.stderr)
    if not skip:
        print("Are you sure you want to trust this key (yes/no)?", file=sys.stderr)
        if sys.stdin.readline().strip() != "yes":
            raise StrakeError(
                f"not trusting {source}", "answer yes, or add --skip-fingerprint-review"
            )
    how = "without" if skip else "after"
    print(f'Trusting "{source}" for prefix "{prefix}" {how} fingerprint review.')
