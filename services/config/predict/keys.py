"""Validates `authorized_keys` lines as sshd does; the encoding is that of RFC 4253, section 6.6."""

from __future__ import annotations

import base64
import re

from services.config.ssh_keys import is_public_key

_ENTRY = re.compile(r"(?:^|\s)((?:ssh|ecdsa|sk)-[a-z0-9@.-]+)\s+(AAAA\S+)")
_OPTIONS = re.compile(r'(?:[\w-]+(?:="(?:[^"\\]|\\.)*")?(?:,|$))*')
_KNOWN_OPTIONS = frozenset(
    """agent-forwarding cert-authority command environment expiry-time from permitlisten permitopen
    port-forwarding principals pty restrict touch-required tunnel user-rc verify-required
    x11-forwarding""".split()
)
_FIELD_COUNTS = {
    "ssh-ed25519": 2,
    "ssh-rsa": 3,
    **{f"ecdsa-sha2-nistp{bits}": 3 for bits in (256, 384, 521)},
    "sk-ssh-ed25519@openssh.com": 3,
    "sk-ecdsa-sha2-nistp256@openssh.com": 4,
}
"""The key types that sshd accepts, each with the number of fields in its base64-encoded blob."""
_ED25519_BYTES = 32
_MIN_RSA_BITS = 1024


def entries(text: str) -> list[str]:
    """Return the lines of an `authorized_keys` file that are not empty or comments."""
    return [line for line in map(str.strip, text.split("\n")) if line and not line.startswith("#")]


def key_type(line: str) -> str:
    """Return the type of the key in a line, or ""."""
    match = _ENTRY.search(line)
    return match[1] if match else ""


def problem(line: str) -> str:
    """Return why sshd ignores a line, or "". The result completes "The key …"."""
    if "PRIVATE KEY" in line:
        return "is a private key: use the .pub file, and replace the exposed key"
    match = _ENTRY.search(line)
    if not match or not is_public_key(line):
        return "is not a public key"
    kind = match[1]
    options = line[: match.start()].strip()
    if kind == "ssh-dss":
        return "is a DSA key, which OpenSSH no longer supports: create an Ed25519 key"
    if "-cert-" in kind:
        return "is a certificate: list its CA's key with the option cert-authority"
    if kind not in _FIELD_COUNTS:
        return f"has the unknown type {kind}"
    # Drop the quoted values, which may contain commas: `from="a,b",no-pty` has two options.
    names = re.sub(r'="(?:[^"\\]|\\.)*"', "", options).lower().split(",") if options else []
    has_unknown_option = any(name.removeprefix("no-") not in _KNOWN_OPTIONS for name in names)
    if has_unknown_option or not _OPTIONS.fullmatch(options):
        return "has text before its type that is not a valid list of options"
    return _blob_problem(kind, match[2])


def _blob_problem(kind: str, encoded: str) -> str:
    # The first field is the type. Ed25519 continues with the key, and RSA with e and the modulus.
    fields = _fields(encoded)
    if fields and fields[0] != kind.encode():
        return f"is not of the type {kind} that the line states"
    if len(fields) != _FIELD_COUNTS[kind] or (
        "ed25519" in kind and len(fields[1]) != _ED25519_BYTES
    ):
        return "is truncated or damaged: copy the whole line from the .pub file"
    if kind == "ssh-rsa" and int.from_bytes(fields[2], "big").bit_length() < _MIN_RSA_BITS:
        return f"is shorter than the {_MIN_RSA_BITS} bits that sshd requires"
    return ""


def _fields(encoded: str) -> list[bytes]:
    """Split a key into its length-prefixed fields. Return none if it is malformed."""
    try:
        data = base64.b64decode(encoded, validate=True)
    except ValueError:
        return []
    fields: list[bytes] = []
    while data and len(fields) <= max(_FIELD_COUNTS.values()):
        end = 4 + int.from_bytes(data[:4], "big")
        if end > len(data):
            return []
        fields.append(data[4:end])
        data = data[end:]
    return fields
