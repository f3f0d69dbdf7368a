"""Recognizes a secret in a file of settings, such as update.conf or fleet.conf."""

from __future__ import annotations

import re

_SECRET = re.compile(
    r"""(?im)^[^#=\n]*(?:(?:password|token)[ \t]*=[ \t]*["']?[^\s"']|=.*://[^/@\s]+@)"""
)


def has_secret(text: str) -> bool:
    """Return whether a setting is a password or a token, or a URL with a login."""
    return bool(_SECRET.search(text))
