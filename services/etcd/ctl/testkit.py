"""Runs the test scenario with a given etcdctl and server, and normalises the output."""

from __future__ import annotations

import io
import logging
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import MappingProxyType

from services.etcd.client.testkit import python_env
from services.etcd.ctl.app import main
from services.etcd.ctl.testkit_scenario import SCENARIO, Step

TIMEOUT_S = 60.0
OURS = (sys.executable, "-m", "services.etcd.ctl")

LONG_TIMEOUTS = MappingProxyType({"ETCDCTL_COMMAND_TIMEOUT": "60s", "ETCDCTL_DIAL_TIMEOUT": "60s"})
"""Long timeouts. With the defaults, a busy machine would cause spurious mismatches."""

_GRANTED = (
    re.compile(rb"lease ([0-9a-f]{16}) granted with TTL\(\d+s\)$", re.MULTILINE),
    re.compile(rb'"raft_term":\d+,"ID":(\d+),'),
    re.compile(rb'^"ID" : (\d+)$\n"TTL"', re.MULTILINE),
)
_ADDED = re.compile(rb"Member +([0-9a-f]+) added")

_MASKS = (
    # Upstream's server has these fields since 3.6.
    (re.compile(rb',"storageVersion":.*?"downgradeInfo":{}|,"hash_revision":\d+'), b""),
    (re.compile(rb"^[0-9a-f]{1,8}, (\d+), \d+, [0-9.]+ [kM]?B$"), rb"H, \1, N, S"),
    (
        re.compile(rb'("hash":|"Hash" : )\d+(.*"totalKey|\n"Revision" : \d+\n"Keys)', re.DOTALL),
        rb"\1H\2",
    ),
    (re.compile(rb'("totalKey":|"totalSize":|"Keys" : |"Size" : )\d+'), rb"\1N"),
    (re.compile(rb"\| +[0-9a-f]+ \| +(\d+) \| +\d+ \| +[0-9.]+ k?B \|"), rb"| H | \1 | N | S |"),
    (re.compile(rb"took = [0-9.a-z\xc2\xb5]+"), b"took = T"),
    (re.compile(rb'"took":"[^"]*"'), b'"took":"T"'),
    (re.compile(rb'"Took" : .*'), b'"Took" : T'),
    (re.compile(rb"(?<=true \|) +[0-9.]+[a-z\xc2\xb5]+ \|"), b" T |"),
    (re.compile(rb"\| +(TOOK|HASH) +\|"), rb"| \1 |"),
    (re.compile(rb'"(raftIndex|raftAppliedIndex|dbSize|dbSizeInUse)":\d+'), rb'"\1":N'),
    (re.compile(rb'"(RaftIndex|RaftAppliedIndex|DBSize)" : \d+'), rb'"\1" : N'),
    (re.compile(rb"[0-9.]+ k?B, true, false, (\d+), \d+, \d+,"), rb"S kB, true, false, \1, N, N,"),
    (re.compile(rb" +[0-9.]+ k?B \|      true \|      false \|"), b" S kB | true | false |"),
    (re.compile(rb"\b(\d+) \| +\d+ \| +\d+ \| +\|$", re.MULTILINE), rb"\1 | N | N | |"),
    (re.compile(rb"remaining\(\d+s\)"), b"remaining(R)"),
    (re.compile(rb'"(TTL|ttl)" ?: ?(?:5\d\d|6\d\d|7\d\d)\b'), rb'"\1":R'),
    (re.compile(rb"[-+]{20,}"), b"-----"),
)
"""Masks for output that varies between runs: timings, and server-dependent sizes and counts."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The exit status and output of a step, with non-deterministic parts masked."""

    status: int
    out: bytes
    err: bytes


@dataclass(slots=True)
class ScenarioRunner:
    """A runner that executes the scenario with one etcdctl against one endpoint."""

    command: tuple[str, ...]
    """The etcdctl command. If it is empty, our etcdctl runs in this process."""
    endpoint: str
    directory: Path
    env: Mapping[str, str] = field(default_factory=lambda: LONG_TIMEOUTS)
    names: dict[str, str] = field(default_factory=dict)
    leases: list[int] = field(default_factory=list)
    members: list[int] = field(default_factory=list)

    def play(self) -> dict[str, list[tuple[Step, Outcome]]]:
        """Run all steps and return their outcomes, grouped by scenario part."""
        self.names["DIR"] = str(self.directory)
        first = self._run(Step("member list"))[1]
        self.names["SELF"] = first.split(b",")[0].decode()
        return {part: [(step, self.run_step(step)) for step in steps] for part, steps in SCENARIO}

    def run_step(self, step: Step) -> Outcome:
        """Run one step."""
        status, out, err = self._run(step)
        self._record_ids(out)
        return Outcome(status, self._masked(out, step), self._filter_stderr(err))

    def _run(self, step: Step) -> tuple[int, bytes, bytes]:
        argv = step.argv(self.names)
        if "--endpoints" not in argv:
            argv = [f"--endpoints={self.endpoint}", *argv]
        if not self.command and not step.spawn:
            return _run_in_process(argv, step.stdin, self.env)
        done = subprocess.run(
            [*(self.command or OURS), *argv],
            input=step.stdin,
            capture_output=True,
            timeout=TIMEOUT_S,
            env={**python_env(), **self.env},
            check=False,
        )
        return done.returncode, done.stdout, done.stderr

    def _record_ids(self, out: bytes) -> None:
        for pattern in _GRANTED:
            for found in pattern.finditer(out):
                base = 16 if pattern is _GRANTED[0] else 10
                self.leases.append(int(found[1], base))
                self.names[f"L{len(self.leases)}"] = f"{self.leases[-1]:x}"
        for found in _ADDED.finditer(out):
            self.members.append(int(found[1], 16))
            self.names[f"M{len(self.members)}"] = found[1].decode()

    def _masked(self, out: bytes, step: Step) -> bytes:
        if step.usage and b"USAGE:" in out:
            return b"usage"
        for index, lease in enumerate(self.leases, 1):
            for shown in (f"{lease:016x}", str(lease)):
                out = out.replace(shown.encode(), b"{L%d}" % index)
        return self._plain(out)

    def _plain(self, text: bytes) -> bytes:
        for mask, replacement in _MASKS:
            text = mask.sub(replacement, text)
        return text.replace(str(self.directory).encode(), b"{DIR}")

    def _filter_stderr(self, err: bytes) -> bytes:
        """Return stderr without upstream's log lines, our hints and warnings, and duplicates."""
        lines: list[bytes] = []
        for line in self._plain(err).splitlines():
            ours = line.startswith((b"hint: ", b"warning: "))
            ours |= b"\twarn\tauthentication is off in this snapshot" in line
            theirs = line.startswith((b'{"level"', b"Run 'etcdctl")) or b"\tinfo\t" in line
            if line and not ours and not theirs and line not in lines:
                lines.append(line)
        return b"\n".join(lines)


def _run_in_process(
    argv: Sequence[str], stdin: bytes, env: Mapping[str, str]
) -> tuple[int, bytes, bytes]:
    """Run our etcdctl in this process, to avoid the interpreter's startup time."""
    out = io.BytesIO()
    err = io.BytesIO()
    streams = (
        io.TextIOWrapper(io.BytesIO(stdin)),
        io.TextIOWrapper(out, write_through=True),
        io.TextIOWrapper(err, write_through=True, errors="surrogateescape"),
    )
    # grpcio logs an error for every event loop after the first one in a process.
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)
    before = sys.stdin, sys.stdout, sys.stderr
    sys.stdin, sys.stdout, sys.stderr = streams
    try:
        status = main(argv, env)
    finally:
        sys.stdin, sys.stdout, sys.stderr = before
    return status, out.getvalue(), err.getvalue()
