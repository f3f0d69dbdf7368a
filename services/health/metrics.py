"""`strakectl metrics`: the machine's own metrics, in Prometheus's text format.

With --http it answers one request on standard input, for strake-metrics.socket.
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import BinaryIO

from services.health import report, storage
from services.lib.cli.exits import report_errors
from services.lib.machine.problems import Problem
from services.lib.metrics import GAUGE, Family, Registry
from services.update import client as updates

_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
_MAX_LINE_BYTES = 8192
_MAX_HEADERS = 100

Samples = list[tuple[Mapping[str, str], float]]


def render(
    snapshot: updates.Snapshot, found: Sequence[Problem], space: Mapping[str, tuple[int, int]]
) -> str:
    """Return the metrics. `space` has the available and the total bytes of each file system."""
    state = snapshot.state
    settings = snapshot.settings
    release = {
        "version": snapshot.version,
        "flavor": snapshot.flavor,
        "channel": settings.effective_channel(state),
    }
    counts = Counter((problem.kind, problem.severity, problem.subject) for problem in found)
    families: dict[str, tuple[str, float | Samples]] = {
        "info": ("The running release.", [(release, 1)]),
        "problems": (
            "The number of problems that `strakectl health` lists.",
            [
                ({"severity": severity}, sum(problem.severity == severity for problem in found))
                for severity in ("critical", "warning")
            ],
        ),
        "problem": (
            "A problem that `strakectl health` lists.",
            [
                ({"kind": kind, "severity": severity, "subject": subject}, count)
                for (kind, severity, subject), count in counts.items()
            ],
        ),
        "reboot_pending": ("Whether a reboot is needed.", snapshot.reboot.pending),
        "update_automatic": ("Whether automatic updates are on.", not settings.updates_off_reason),
        "update_error": ("Whether the last update attempt failed.", snapshot.failure is not None),
        "update_failed_releases": ("The releases that were rolled back here.", len(state.failed)),
        "update_last_check_timestamp_seconds": (
            "The time of the last successful update check, or 0.",
            int(state.last_check.timestamp()) if state.last_check else 0,
        ),
        "update_pending": (
            "Whether a release is staged or being installed.",
            bool(snapshot.status.version),
        ),
        "update_rolled_back": (
            "Whether the last update failed to boot, and was rolled back.",
            any(problem.kind == "update-rolled-back" for problem in found),
        ),
        "filesystem_avail_bytes": (
            "The free space for containers and users.",
            [({"mountpoint": path}, free) for path, (free, _) in space.items()],
        ),
        "filesystem_size_bytes": (
            "The size of a file system.",
            [({"mountpoint": path}, size) for path, (_, size) in space.items()],
        ),
    }
    registry = Registry()
    registry.families += [
        Family(f"machine_{name}", GAUGE, summary, partial(_samples, value))
        for name, (summary, value) in families.items()
    ]
    return registry.render()


def respond(request: BinaryIO, content: Callable[[], str]) -> bytes:
    """Return the response to one HTTP request, or nothing if the client has sent none."""
    words = request.readline(_MAX_LINE_BYTES).split()
    if not words:
        return b""
    # This reads the headers, up to the empty line that ends them.
    is_complete = any(not request.readline(_MAX_LINE_BYTES).strip() for _ in range(_MAX_HEADERS))
    method = words[0]  # The request line is like `GET /metrics HTTP/1.1`.
    extra = ""
    if len(words) != 3 or not words[2].startswith(b"HTTP/1.") or not is_complete:
        status = "400 Bad Request"
        text = "This port speaks HTTP/1.1, without TLS.\n"
    elif method not in (b"GET", b"HEAD"):
        status = "405 Method Not Allowed"
        text = "Use GET.\n"
        extra = "Allow: GET, HEAD\r\n"
    elif words[1].partition(b"?")[0] != b"/metrics":
        status = "404 Not Found"
        text = "The metrics are at /metrics.\n"
    else:
        status = "200 OK"
        text = content()
    body = text.encode(errors="replace")
    header = (
        f"HTTP/1.1 {status}\r\nContent-Type: {_CONTENT_TYPE}\r\nContent-Length: {len(body)}\r\n"
        f"{extra}Connection: close\r\n\r\n"
    )
    return header.encode() + (b"" if method == b"HEAD" else body)


def _samples(value: float | Samples) -> Iterable[tuple[str, Mapping[str, str], float]]:
    samples = value if isinstance(value, list) else [({}, value)]
    return [("", labels, number) for labels, number in samples]


def _read() -> str:
    snapshot = updates.read_snapshot()
    space = {
        mount.path: (usage.f_bavail * usage.f_frsize, usage.f_blocks * usage.f_frsize)
        for mount, usage in storage.file_systems(report.ROOT)
    }
    return render(snapshot, report.collect(lambda: updates.problems(snapshot)), space)


@report_errors()
def main(arguments: Sequence[str]) -> int:
    """Print the metrics, and return the exit status."""
    parser = argparse.ArgumentParser(
        "strakectl metrics",
        description="Print the machine's metrics in Prometheus's text format.",
        epilog="To serve them on port 9101: sudo systemctl enable --now strake-metrics.socket",
        allow_abbrev=False,
    )
    parser.add_argument("--http", action="store_true", help=argparse.SUPPRESS)
    if parser.parse_args(arguments).http:
        sys.stdout.buffer.write(respond(sys.stdin.buffer, _read))
    else:
        sys.stdout.buffer.write(_read().encode(errors="replace"))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
