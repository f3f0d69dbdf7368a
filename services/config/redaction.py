"""Removes credentials from URLs before they appear in a message, a log or a report."""

from __future__ import annotations

import re

_HIDDEN = "***"
_URL = re.compile(r"(?:https?|s?ftps?|tftp|s3|gs|socks\w{0,2})://\S+", re.IGNORECASE)
_HOST = re.compile(r"(?:[\w.${}-]*|\[[^\]]*\])(?::\d+)?(?:[/?#]|$)")
_PUNCTUATION = "\"'`):,;."


def redact_url(url: str) -> str:
    """Hide the user, the password and the query of a URL. A query often holds a signature."""
    scheme, separator, rest = url.partition("://")
    if not separator:
        scheme, rest = "", url
    if "@" in rest and not _HOST.match(rest):
        # A password that was not percent-encoded can contain any character, also "/" and "@".
        end = rest.find("?", rest.index("@"))
        rest = _HIDDEN + rest[rest.rindex("@", 0, end if end >= 0 else len(rest)) :]
    path, mark, query = rest.partition("?")
    return f"{scheme}{separator}{path}{mark}{query and _HIDDEN}"


def redact(text: str) -> str:
    """Apply `redact_url` to every URL in a text."""

    def replacement(match: re.Match[str]) -> str:
        url = match[0].rstrip(_PUNCTUATION)
        return redact_url(url) + match[0][len(url) :]

    return _URL.sub(replacement, text) if "://" in text else text
