"""`endpoint health` with members that are each healthy, but may belong to different clusters."""

import pytest

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from services.etcd.client.client import Client
from services.etcd.ctl.app import main

URLS = ("http://127.0.0.1:1", "http://127.0.0.1:2")


@pytest.fixture
def health(monkeypatch, capsys):
    """Return a function that runs the command against fake members with these cluster IDs."""

    def run(cluster_ids, *flags):
        unused_ids = list(cluster_ids)

        async def call(self, method, request, **_):
            if method is methods.MEMBER_LIST:
                return pb.MemberListResponse(members=[pb.Member(clientURLs=[url]) for url in URLS])
            if method is methods.ALARM_LIST:
                return pb.AlarmResponse(header=pb.ResponseHeader(cluster_id=unused_ids.pop(0)))
            return pb.RangeResponse()

        monkeypatch.setattr(Client, "call", call)
        status = main([f"--endpoints={','.join(URLS)}", "endpoint", "health", *flags], {})
        return status, "".join(capsys.readouterr())

    return run


def test_members_of_one_cluster_are_healthy(health):
    status, output = health([0xA1, 0xA1], "--cluster")
    assert status == 0 and output.count("is healthy") == 2


def test_members_with_different_cluster_ids_are_no_healthy_cluster(health):
    status, output = health([0xA1, 0xB2], "--cluster")
    assert status == 1
    assert f"different cluster IDs: {URLS[0]} is in a1, {URLS[1]} is in b2" in output


def test_endpoints_that_the_user_lists_may_belong_to_different_clusters(health):
    assert health([0xA1, 0xB2])[0] == 0
