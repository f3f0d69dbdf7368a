"""Runs etcdctl for v2 in tests: in this process, as a process, or upstream's."""

from __future__ import annotations

import io
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import NamedTuple
from unittest import mock

from services.etcd.ctl.v2.app import main

OUR_SERVER = (sys.executable, "-m", "services.etcd.server", "--unsafe-no-fsync")
TIMEOUT_S = 60.0
PATIENT = "--timeout 60s --total-timeout 60s"
"""Flags that keep a busy machine from causing timeouts."""


class Outcome(NamedTuple):
    """The exit status and the output of a command."""

    status: int
    out: str
    err: str


def etcdctl(
    line: str, env: Mapping[str, str], stdin: bytes = b"", program: Sequence[str] = ()
) -> Outcome:
    """Run a command line with `program`, or with our etcdctl in this process."""
    if program:
        argv = [*program, *shlex.split(line)]
        done = subprocess.run(
            argv, input=stdin, capture_output=True, timeout=TIMEOUT_S, env=env, check=False
        )
        return Outcome(done.returncode, done.stdout.decode(), done.stderr.decode())
    out = io.BytesIO()
    err = io.BytesIO()
    streams = [io.TextIOWrapper(each, write_through=True) for each in (io.BytesIO(stdin), out, err)]
    with (
        mock.patch.multiple(sys, stdin=streams[0], stdout=streams[1], stderr=streams[2]),
        mock.patch("signal.signal"),
    ):
        status = main(shlex.split(line), env)
    return Outcome(int(status), out.getvalue().decode(), err.getvalue().decode())
