from __future__ import annotations

import pytest

from services.etcd.ctl.v2.testkit import etcdctl
from services.etcd.v2.client.testkit import SILENT, dead_url, reply, server


def health(*client_urls, flags=""):
    members = [{"id": str(n), "clientURLs": urls} for n, urls in enumerate(client_urls)]
    with server(reply(200, {"members": members})) as asked:
        return etcdctl(f"-C {asked.url} {flags} cluster-health", {})


def test_a_cluster_with_one_healthy_member_is_degraded():
    dead = dead_url()
    with server(reply(200, {"health": True})) as up, server(reply(503, {"health": "false"})) as ill:
        outcome = health([dead, up.url], [ill.url], [])
    refused = f"dial tcp {dead.removeprefix('http://')}: connect: connection refused"
    assert outcome.status == 5
    assert outcome.out.splitlines() == [
        f'failed to check the health of member 0 on {dead}: Get "{dead}/health": {refused}',
        f"member 0 is healthy: got healthy result from {up.url}",
        f"member 1 is unhealthy: got unhealthy result from {ill.url}",
        "member 2 is unreachable: no available published client urls",
        "cluster is degraded",
    ]


def test_a_silent_member_does_not_hang_the_check():
    with server(SILENT) as silent:
        outcome = health([silent.url], flags="--total-timeout 1s")
    assert outcome.status == 5
    assert outcome.out.endswith(f"[{silent.url}] are all unreachable\ncluster is unavailable\n")


@pytest.mark.parametrize(("flags", "status"), [("", 4), ("--no-sync", 0)])
def test_a_cluster_without_client_urls_needs_no_sync(flags, status):
    with server(reply(200, {"members": [], "node": {"value": "found"}})) as member:
        outcome = etcdctl(f"-C {member.url} {flags} get /a", {})
    assert outcome.status == status
    assert ("Try '--no-sync'" in outcome.err) == bool(status)
