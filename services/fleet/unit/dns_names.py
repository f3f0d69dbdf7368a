"""The DNS labels of units, by the rules for host names in RFC 1123.

A *spelling* is the part of a unit's name before or after its `@`. Several can give the same label:
`my_app` and `my-app` both give `my-app`. One is then its `owner`, and the others get their
`unique_label`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from hashlib import sha1

MACHINE_LABEL_CHARS = 8
"""A machine's label is the start of its ID, as `fleetctl` abbreviates it."""
_MAX_LABEL_CHARS = 63
_DIGEST_CHARS = 8
_MAX_DOMAIN_CHARS = 100
"""This leaves room for the labels of a machine, an instance and a template in a name."""
_LABEL = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
_ESCAPE = re.compile(r"\\x([0-9a-fA-F]{2})")
"""An escaped byte in a unit name, as `systemd-escape` writes it."""


def parse_domain(text: str) -> str:
    """Return a domain in lowercase and without a final dot. Raises ValueError."""
    domain = text.lower().removesuffix(".")
    if len(domain) > _MAX_DOMAIN_CHARS or not all(map(_LABEL.fullmatch, domain.split("."))):
        raise ValueError(
            f"expected a domain such as cluster.internal, of at most {_MAX_DOMAIN_CHARS} characters"
        )
    if domain.rpartition(".")[2] in ("localhost", "invalid") or domain.endswith("localdomain"):
        raise ValueError("this domain is reserved, and resolvers do not look it up")
    return domain


def label(spelling: str) -> str:
    """Return the label for the part of a unit's name before or after its `@`."""
    plain = _plain(spelling)
    return plain if _LABEL.fullmatch(plain) else unique_label(spelling)


def unique_label(spelling: str) -> str:
    """Return a label that ends in a digest, for a spelling that cannot have its `label`."""
    digest = sha1(spelling.encode(), usedforsecurity=False).hexdigest()[:_DIGEST_CHARS]
    start = _plain(spelling)[: _MAX_LABEL_CHARS - _DIGEST_CHARS - 1].rstrip("-")
    return f"{start}-{digest}".removeprefix("-")


def owner(contested: str, spellings: Iterable[str]) -> str:
    """Return the spelling that gets a label: the one that equals it, or else the first."""
    return min(spellings, key=lambda spelling: (spelling != contested, spelling))


def _plain(spelling: str) -> str:
    unescaped = _ESCAPE.sub(lambda match: chr(int(match[1], 16)), spelling)
    return re.sub(r"[^A-Za-z0-9]", "-", unescaped).lower().strip("-")
