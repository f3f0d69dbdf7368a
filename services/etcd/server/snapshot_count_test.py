"""When a member takes a snapshot."""

from services.etcd.server.testkit import apply, in_group, until


def test_a_low_snapshot_count_is_obeyed(tmp_path):
    async def body(group):
        leader = group.leader
        for _ in range(10):
            await apply(leader, put={"key": b"k"})
        await until(lambda: leader.replica.storage.file.index >= 10)
        assert leader.snapshotter.saved_count

    in_group(tmp_path, body, {"snapshot-count": "10"})
