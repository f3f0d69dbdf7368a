"""Small UKIs and LUKS2 headers for tests."""

from __future__ import annotations

import base64
import json
import struct
from collections.abc import Mapping


def uki(sections: Mapping[str, bytes]) -> bytes:
    """Return a PE file with these sections."""
    start = b"MZ".ljust(0x3C, b"\0") + struct.pack("<I", 0x40)
    start += struct.pack("<4sHH16x", b"PE\0\0", 0x8664, len(sections))
    at = len(start) + 40 * len(sections)
    for name, data in sections.items():
        start += struct.pack("<8sIIII16x", name.encode(), len(data), 0, len(data), at)
        at += len(data)
    return start + b"".join(sections.values())


def policy_key(number: int) -> bytes:
    """Return PEM text with the structure of a public key."""
    body = base64.b64encode(bytes((0x30, 6, 0x30, 0, 0x03, 2, 0, number)))
    return b"-----BEGIN PUBLIC KEY-----\n" + body + b"\n-----END PUBLIC KEY-----\n"


def luks_header(*policy_keys: bytes | None) -> bytes:
    """Return a LUKS2 header with a TPM token for each key. None gives one without a policy."""
    tokens = {
        str(slot): {"type": "systemd-tpm2", "keyslots": [str(slot)]}
        | ({"tpm2_pubkey": base64.b64encode(key).decode()} if key else {})
        for slot, key in enumerate(policy_keys)
    }
    text = json.dumps({"tokens": tokens, "keyslots": dict.fromkeys(tokens, "")}).encode()
    binary = struct.pack(">6sHQ", b"LUKS\xba\xbe", 2, 16384).ljust(4096, b"\0")
    return binary + text.ljust(12288, b"\0")
