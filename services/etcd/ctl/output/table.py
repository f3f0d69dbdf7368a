"""The `table` output format, for member lists, endpoint results and snapshot status."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import singledispatch

from services.etcd.api import rpc_pb2 as pb
from services.etcd.ctl.output.results import (
    HashList,
    HealthList,
    RenderContext,
    SnapshotHash,
    SnapshotStatus,
    StatusList,
    unsupported,
)
from services.lib.text.sizes import format_size

MAX_WIDTH = 30
"""Maximum cell width in characters. Longer text is wrapped at spaces."""

Rows = tuple[Sequence[str], Sequence[Sequence[str]]]
"""The column headings and the rows of a table."""


def render(response: object, context: RenderContext) -> bytes:
    """Render a response as a table."""
    return draw(*rows_of(response)).encode(errors="surrogateescape")


@singledispatch
def rows_of(response: object) -> Rows:
    """Return the headings and rows for a response. The `simple` format reuses the rows."""
    raise unsupported("table")


@rows_of.register
def _(response: pb.MemberListResponse) -> Rows:
    headings = ("ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner")
    return headings, [
        (
            f"{member.ID:x}",
            "started" if member.name else "unstarted",
            member.name,
            ",".join(member.peerURLs),
            ",".join(member.clientURLs),
            _bool(member.isLearner),
        )
        for member in response.members
    ]


@rows_of.register
def _(response: HealthList) -> Rows:
    headings = ("endpoint", "health", "took", "error")
    return headings, [
        (row.endpoint, _bool(row.healthy), row.took, row.error) for row in response.rows
    ]


@rows_of.register
def _(response: StatusList) -> Rows:
    headings = (
        "endpoint",
        "ID",
        "version",
        "db size",
        "is leader",
        "is learner",
        "raft term",
        "raft index",
        "raft applied index",
        "errors",
    )
    return headings, [
        (
            endpoint,
            f"{status.header.member_id:x}",
            status.version,
            format_size(status.dbSize),
            _bool(status.leader == status.header.member_id),
            _bool(status.isLearner),
            str(status.raftTerm),
            str(status.raftIndex),
            str(status.raftAppliedIndex),
            ", ".join(status.errors),
        )
        for endpoint, status in response.rows
    ]


@rows_of.register
def _(response: HashList) -> Rows:
    return ("endpoint", "hash"), [(name, str(found.hash)) for name, found in response.rows]


@rows_of.register
def _(response: SnapshotHash) -> Rows:
    cells = (str(response.hash), str(response.revision), str(response.compacted))
    return ("hash", "hash revision", "compact revision"), [cells]


@rows_of.register
def _(response: SnapshotStatus) -> Rows:
    headings = ("hash", "revision", "total keys", "total size")
    cells = (
        f"{response.hash:x}",
        str(response.revision),
        str(response.total_keys),
        format_size(response.total_size),
    )
    return headings, [cells]


def _bool(value: bool) -> str:
    return "true" if value else "false"


def draw(headings: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Draw an ASCII table with centred uppercase headings and right-aligned cells."""
    titles = [title.upper() for title in headings]
    wrapped = [[wrap(cell) for cell in row] for row in rows]
    widths = [
        max(len(title), *(len(line) for row in wrapped for line in row[column]), 0)
        for column, title in enumerate(titles)
    ]
    rule = "+" + "+".join("-" * (width + 2) for width in widths) + "+"
    header = _line(_centred(title, width) for title, width in zip(titles, widths, strict=True))
    lines = [rule, header, rule]
    for row in wrapped:
        lines += _row_lines(row, widths)
    if rows:
        lines.append(rule)
    return "\n".join(lines) + "\n"


def _row_lines(row: list[list[str]], widths: list[int]) -> list[str]:
    """Draw one row, whose cells have been wrapped into lines."""
    lines = []
    for line_number in range(max(len(cell) for cell in row)):
        cells = (cell[line_number] if line_number < len(cell) else "" for cell in row)
        lines.append(_line(f"{text:>{width}}" for text, width in zip(cells, widths, strict=True)))
    return lines


def _line(cells: Iterable[str]) -> str:
    return "| " + " | ".join(cells) + " |"


def _centred(text: str, width: int) -> str:
    left = (width - len(text)) // 2
    return f"{' ' * left}{text}{' ' * (width - len(text) - left)}"


def wrap(text: str) -> list[str]:
    """Wrap a cell's text at spaces, with minimum raggedness.

    The line breaks minimise the sum of squares of the unused width of all lines but the last. See
    Knuth and Plass, "Breaking paragraphs into lines".
    """
    words = text.replace("\n", " ").split(" ")
    limit = max(MAX_WIDTH, *(len(word) for word in words))
    # If a line begins with word i, costs[i] is the lowest cost of the text from there on, and
    # ends[i] is the first word of the next line in that layout.
    costs = [0] * (len(words) + 1)
    ends = [0] * len(words)
    for start in reversed(range(len(words))):
        if len(" ".join(words[start:])) <= limit:
            ends[start] = len(words)
            continue
        costs[start], ends[start] = min(
            ((limit - len(" ".join(words[start:end]))) ** 2 + costs[end], end)
            for end in range(start + 1, len(words))
            if len(" ".join(words[start:end])) <= limit
        )
    lines = []
    index = 0
    while index < len(words):
        lines.append(" ".join(words[index : ends[index]]))
        index = ends[index]
    return lines
