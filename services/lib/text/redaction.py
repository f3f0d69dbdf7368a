"""Keep the secrets of URLs out of messages, logs and files that others can read.

The secrets are the login, and the query, which often holds a token or a signature. For
`https://ann:secret@example.org/a?sig=1`:

    redact_url, redact                     https://***@example.org/a?***
    without_secrets, without_secrets_in    https://example.org/a

People forget to percent-encode passwords, so a login may contain any character, also / and @.
"""

from __future__ import annotations

import re

HIDDEN = "***"

# Every program loads this module, and few use it. So `re` compiles the patterns on demand.
_HOST = r"(?:[\w.${}-]*|\[[^\]]*\])(?::\d+)?(?:[/?]|#[^@]*$|$)"
"""A host and port directly after the scheme, as in `example.org:80/a@b`, so there is no login."""
_LOGIN_BEFORE_CLEAR_HOST = r"[^/?#]*@(?=(?:localhost|[\w-]+[.:][\w.:-]+|\[[^\]]*\][:\d]*)/)"
"""A login before what is evidently a host and a path, as in `ann:secret@example.org/`."""
_AT_SIGN = r"@(?!sha256:)"
"""The @ before an image's digest does not end a login."""
_AFTER_SCHEME = r"(?<=://)(?:(?!://)\S)+"
"""The rest of a URL in a text: up to whitespace, or to the `://` of the next URL."""
_PLACE_AND_QUERY = r'(://[^\s?]*)(\?[^\s"]*)?'
"""A URL in a text, from its `://`. The *place* is all that comes before the query."""
_PUNCTUATION = "'`)]}:,;.\\"


def redact_url(url: str) -> str:
    """Return a URL with `HIDDEN` in place of its login and its query."""
    scheme, rest = _split_scheme(url)
    place, mark, query = _hide_login(rest).partition("?")
    return f"{scheme}{place}{mark}{HIDDEN if query else ''}"


def redact(text: str) -> str:
    """Return a text with `HIDDEN` in place of the login and the query of every URL."""
    if "://" not in text:
        return text
    text = re.sub(_AFTER_SCHEME, lambda match: _hide_login(match[0]), text)
    return _replace_queries(text, f"?{HIDDEN}")


def without_secrets(url: str) -> str:
    """Return a URL without its login and its query."""
    scheme, rest = _split_scheme(url)
    return scheme + _drop_login(rest).partition("?")[0]


def without_secrets_in(text: str) -> str:
    """Return a text without the login and the query of any URL."""
    if "://" not in text:
        return text
    text = re.sub(_AFTER_SCHEME, lambda match: _drop_login(match[0]), text)
    return _replace_queries(text, "")


def shown_location(location: str) -> str:
    """Return a URL `without_secrets`, or a path as it is. A file's name may contain @ and ?."""
    return without_secrets(location) if "://" in location else location


def shown_invalid_url(url: str) -> str:
    """Like `without_secrets`, for a URL that cannot be parsed: nothing before an @ is kept."""
    scheme, rest = _split_scheme(url)
    return scheme + rest.rpartition("@")[2].partition("?")[0]


def without_password(location: str) -> str:
    """Like `shown_location`, but keep the user, which is no secret in `ssh://git@host/path`."""
    scheme, rest = _split_scheme(location)
    if not scheme:
        return location
    place = _drop_login(rest)
    login = rest.removesuffix(place).removesuffix("@")
    user = f"{login.partition(':')[0]}@" if login else ""
    return scheme + user + place.partition("?")[0]


def without_login(url: str) -> str:
    """Return what a valid URL refers to, for comparisons. It keeps the query, so do not show it."""
    return re.sub(r"(?<=://)[^/\s]*@", "", url)


def _split_scheme(url: str) -> tuple[str, str]:
    scheme, separator, rest = url.partition("://")
    return (scheme + separator, rest) if separator else ("", url)


def _login_length(rest: str) -> int:
    """Return the length of the longest login, with its @, that can follow a URL's scheme."""
    if "@" not in rest or re.match(_HOST, rest):
        return 0
    # A ? before the first @ may be part of the password, so only a later one starts the query.
    query_at = rest.find("?", rest.index("@"))
    before_query = rest if query_at < 0 else rest[:query_at]
    return max((match.end() for match in re.finditer(_AT_SIGN, before_query)), default=0)


def _hide_login(rest: str) -> str:
    length = _login_length(rest)
    return f"{HIDDEN}@{rest[length:]}" if length else rest


def _drop_login(rest: str) -> str:
    # Prefer the @ before an evident host to the last @. Otherwise `ann:secret@example.org/web@1`
    # would become `1`, with no `HIDDEN` to show that something is missing.
    login = re.match(_LOGIN_BEFORE_CLEAR_HOST, rest)
    length = login.end() if login else _login_length(rest)
    return rest[length:]


def _replace_queries(text: str, replacement: str) -> str:
    def replace(match: re.Match[str]) -> str:
        place, tail = match.groups("")
        query = tail.rstrip(_PUNCTUATION)
        punctuation = tail.removeprefix(query)  # It belongs to the text around the URL.
        return match[0] if query in ("", "?") else place + replacement + punctuation

    return re.sub(_PLACE_AND_QUERY, replace, text)
