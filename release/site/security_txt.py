"""The repository's security.txt (RFC 9116), which tells researchers where to report."""

from __future__ import annotations

import datetime
from collections.abc import Sequence

from tools.brand import Security

PATH = ".well-known/security.txt"
MARK = "# Generated with the download pages, from the brand's [security] table."
_VALID_FOR = datetime.timedelta(days=180)


def render(security: Security, now: datetime.datetime, csaf: Sequence[str]) -> str:
    """Return the file. `csaf` are the URLs of CSAF provider metadata.

    It expires about half a year after `now`, on the first of a month, so that it rarely changes.
    """
    lines = [MARK, f"Contact: {security.contact}"]
    lines.append(f"Expires: {now + _VALID_FOR:%Y-%m}-01T00:00:00Z")
    lines += [f"Policy: {security.policy}"] if security.policy else []
    lines += [f"CSAF: {url}" for url in csaf]
    if security.support_end:
        lines.append(f"# The first day without security updates is {security.support_end}.")
    return "".join(f"{line}\n" for line in lines)
