"""The repository's security.txt (RFC 9116), which tells researchers where to report."""

import datetime
from collections.abc import Mapping, Sequence

from tools.brand import Line, Security

PATH = ".well-known/security.txt"
MARK = "# Generated with the download pages, from the brand's [security] table."
_VALID_FOR = datetime.timedelta(days=180)


def render(
    security: Security,
    now: datetime.datetime,
    csaf: Sequence[str],
    own: Mapping[str, Line] | None = None,
) -> str:
    """Return the file. `csaf` are the URLs of CSAF provider metadata.

    `own` are the channels that the brand defines.

    It expires about half a year after `now`, on the first of a month, so that it rarely changes.
    """
    lines = [MARK, f"Contact: {security.contact}"]
    lines.append(f"Expires: {now + _VALID_FOR:%Y-%m}-01T00:00:00Z")
    lines += [f"Policy: {security.policy}"] if security.policy else []
    lines += [f"CSAF: {url}" for url in csaf]
    if security.support_end:
        lines.append(f"# The first day without security updates is {security.support_end}.")
    ends = ((name, line.support_end) for name, line in (own or {}).items() if line.support_end)
    lines += (
        f"# The first day without security updates for {name} is {end}." for name, end in ends
    )
    return "".join(f"{line}\n" for line in lines)
