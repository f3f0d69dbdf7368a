"""All of upstream etcd's metrics exist, with the same types, labels and buckets."""

from __future__ import annotations

import re
import sys
import urllib.request
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

import grpc
import pytest

from services.etcd.api import rpc_pb2 as p
from services.etcd.client.testkit import cluster

PROGRAM = (sys.executable, "-m", "services.etcd.server")


class Family(NamedTuple):
    """The properties of a metric that queries depend on."""

    kind: str
    labels: frozenset[str]
    bounds: frozenset[str]


def use(endpoint: str) -> None:
    """Send requests, so that the metrics that are labeled by request type appear."""
    with grpc.insecure_channel(endpoint) as channel:
        for path, request in (
            ("KV/Put", p.PutRequest(key=b"k", value=b"v")),
            ("KV/DeleteRange", p.DeleteRangeRequest(key=b"k")),
            ("Lease/LeaseGrant", p.LeaseGrantRequest(TTL=60)),
        ):
            call = channel.unary_unary(f"/etcdserverpb.{path}", lambda raw: raw, lambda raw: raw)
            call(request.SerializeToString(), timeout=30)


def families(url: str) -> dict[str, Family]:
    text = urllib.request.urlopen(f"{url}/metrics", timeout=30).read().decode()
    kinds = dict(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.MULTILINE))
    labels, bounds = defaultdict[str, set[str]](set), defaultdict[str, set[str]](set)
    for name, inside in re.findall(r"^(\w+)(?:\{(.*)\})? \S+$", text, re.MULTILINE):
        family = name if name in kinds else re.sub(r"_(bucket|sum|count)$", "", name)
        for label, value in re.findall(r'(\w+)="([^"]*)"', inside):
            labels[family].add(label)
            if label == "le":
                bounds[family].add(value)
    return {
        n: Family(kind, frozenset(labels[n]), frozenset(bounds[n])) for n, kind in kinds.items()
    }


@pytest.mark.costly
@pytest.mark.parametrize("detail", ["basic", "extensive"])
def test_all_upstream_metrics_exist(tmp_path: Path, detail: str) -> None:
    found = []
    for name, program in (("theirs", ()), ("ours", PROGRAM)):
        (tmp_path / name).mkdir()
        with cluster(tmp_path / name, 2, program, {"metrics": detail}) as running:
            use(running.endpoints[0])
            found.append(families(running[0].client_url))
    theirs, ours = found
    assert len(theirs) > 120
    assert {name: ours.get(name) for name in theirs} == theirs
