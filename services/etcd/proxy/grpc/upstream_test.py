"""Failover between the members of a real cluster."""

import json
import signal
import urllib.error
import urllib.request

import grpc
import pytest

from services.etcd.client.testkit import cluster
from services.etcd.proxy.grpc.testkit import Api, eventually, proxy


def current(front, members):
    rows = [json.loads(line) for line in front.log.read_text().splitlines()]
    used = [row["endpoint"] for row in rows if row["msg"] == "using endpoint"]
    return next(node for node in members.nodes if node.endpoint == used[-1])


def put(api):
    """Return whether a put succeeded. It may fail during an election."""
    try:
        api.Put(key=b"k", timeout=0.5)
    except grpc.RpcError:
        return False
    return True


@pytest.mark.costly
def test_watches_and_leases_outlive_members_and_report_a_lost_quorum(tmp_path):
    options = {"heartbeat-interval": "30", "election-timeout": "300"}
    with (
        cluster(tmp_path, 3, options=options) as members,
        proxy(tmp_path, f"--endpoints={','.join(members.endpoints)}") as front,
        Api(front.endpoint) as api,
        Api(front.endpoint, hasleader="true") as strict,
    ):
        watch, renewals = api.duplex("Watch"), api.duplex("LeaseKeepAlive")
        watch.create(b"k")
        lease = api.LeaseGrant(TTL=60).ID
        for how in (signal.SIGKILL, signal.SIGTERM):
            eventually(lambda: put(api))
            victim = current(front, members)
            with Api(next(n for n in members.nodes if n is not victim).endpoint) as survivor:
                front.process.send_signal(signal.SIGSTOP)
                victim.stop(how) if how is signal.SIGKILL else victim.process.send_signal(how)
                eventually(lambda: put(survivor))
                front.process.send_signal(signal.SIGCONT)
            renewals.send(ID=lease)
            assert renewals.receive().TTL == 60
            victim.stop()
            victim.start()
            victim.wait_ready()
        eventually(lambda: put(api))
        last, versions = api.Range(key=b"k").kvs[0].version, []
        while len(versions) < last:
            versions += [event.kv.version for event in watch.receive().events]
        assert versions[:last] == list(range(1, last + 1))

        needy = strict.duplex("Watch")
        needy.create(b"other")
        members[0].stop()
        members[1].stop()
        with pytest.raises(grpc.RpcError, match="etcdserver: no leader"):
            needy.receive()
        with pytest.raises(urllib.error.HTTPError, match="503"):
            urllib.request.urlopen(f"{front.client_url}/health", timeout=30)
        assert api.Range(key=b"k", serializable=True).kvs


def test_a_watch_whose_credentials_no_longer_work_ends_and_does_not_block_others(tmp_path):
    options = {"bcrypt-cost": "4", "heartbeat-interval": "20", "election-timeout": "200"}
    with (
        cluster(tmp_path, options=options) as members,
        proxy(tmp_path, f"--endpoints={members[0].endpoint}") as front,
        Api(front.endpoint) as anonymous,
    ):
        old = anonymous.duplex("Watch")
        old.create(b"k")
        anonymous.UserAdd(name="root", password="pw")
        anonymous.UserGrantRole(user="root", role="root")
        anonymous.AuthEnable()
        members[0].stop(signal.SIGTERM)
        members[0].start()
        with pytest.raises(grpc.RpcError, match="cannot resume the watch"):
            old.receive()
        token = anonymous.Authenticate(name="root", password="pw").token
        with Api(front.endpoint, token=token) as root:
            new = root.duplex("Watch")
            new.create(b"k")
            root.Put(key=b"k")
            assert new.receive().events
