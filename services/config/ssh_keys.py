"""Public SSH keys, as `authorized_keys` has them."""

from __future__ import annotations

import re

_KEY = re.compile(r"(?:^|\s)(?:ssh|ecdsa|sk)-[a-z0-9@.-]+\s+AAAA[A-Za-z0-9+/]+={0,3}(?:\s|$)")


def is_public_key(text: str) -> bool:
    """Whether a line can be in `authorized_keys`: options, type, key, comment."""
    return _KEY.search(text) is not None
