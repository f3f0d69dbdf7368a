"""Differential tests against upstream's etcdctl with `ETCDCTL_API=2`, on fresh clusters.

The reference is upstream's etcdctl with upstream's server. Our etcdctl must reproduce its output
and exit codes, with upstream's server and with ours.
"""

from __future__ import annotations

import re

import pytest

from services.etcd.client.testkit import cluster, upstream_programs
from services.etcd.ctl.v2.testkit import OUR_SERVER, PATIENT, Outcome, etcdctl
from services.etcd.ctl.v2.testkit_scenario import SCENARIO
from tests.harness.ports import reserve

VARIABLE = (
    (r"(?s)\n\nNAME:.*", ""),
    (r"(?m)^(hint|stty): .*\n", ""),
    (r'"expiration":"[^"]*"', '"expiration":T'),
    (r'("ttl":|TTL: )(9\d\d|10\d\d)', r"\1T"),
    (r"with ID [0-9a-f]+", "with ID N"),
    (r'(CLUSTER=")(two=[^,]*),([^"]*)', r"\1\3,\2"),
)
"""Masks for help texts, our hints, times, and the ID of a new member."""

INDEXES = ((r'(Index":|Index: |!= |\) \[|/queue/)\d+', r"\1N"),)
"""The servers count differently, because upstream's index includes changes of the membership."""


def play(directory, ports, program=(), server=()):
    options = {"enable-v2": "true", "bcrypt-cost": "4"}
    with cluster(directory, ports=ports[:2], program=server, options=options) as running:
        names = {"$URL": running[0].client_url, "$DEAD": f"http://127.0.0.1:{ports[2]}"}
        return {
            part: [run(line, names, program) for line in lines] for part, lines in SCENARIO.items()
        }


def run(line, names, program):
    for name, value in names.items():
        line = line.replace(name, value)
    line, _, stdin = line.partition(" <<< ")
    patient = "" if "timeout" in line else PATIENT
    outcome = etcdctl(
        f"{patient} {line}",
        {"ETCDCTL_API": "2", "ETCDCTL_PEERS": names["$URL"], "PATH": "/usr/bin:/bin"},
        stdin.replace(r"\n", "\n").replace(r"\r", "\r").encode(),
        program,
    )
    if " set " in line and (found := re.search(r"Modified-Index: (\d+)", outcome.out)):
        names["$INDEX"] = found[1]
    return outcome


def masked(outcome, masks):
    status, out, err = outcome
    for pattern, replacement in masks:
        out, err = re.sub(pattern, replacement, out), re.sub(pattern, replacement, err)
    # For a missing argument, etcdctl 3.4 exits with 1, and the pinned 3.5 with 128.
    return Outcome(1 if status == 128 else status, out, err)


@pytest.fixture(scope="module")
def ports():
    """All clusters use the same ports, because the member ID derives from them."""
    return reserve(3)


@pytest.fixture(scope="module")
def expected(tmp_path_factory, ports):
    return play(tmp_path_factory.mktemp("data"), ports, [str(upstream_programs() / "etcdctl")])


@pytest.fixture(scope="module", params=["upstream", "ours"])
def found(request, tmp_path_factory, ports):
    server, masks = (OUR_SERVER, INDEXES) if request.param == "ours" else ((), ())
    return play(tmp_path_factory.mktemp("data"), ports, server=server), VARIABLE + masks


@pytest.mark.parametrize("part", SCENARIO)
def test_same_as_upstream(expected, found, part):
    record, masks = found
    differing = [
        f"etcdctl {line}\n  expected: {masked(want, masks)}\n  found:    {masked(got, masks)}"
        for line, want, got in zip(SCENARIO[part], expected[part], record[part], strict=True)
        if masked(want, masks) != masked(got, masks)
    ]
    assert not differing, "\n" + "\n".join(differing)
