"""The scenarios for leases, watchers, users, locks, members and the v2 API.

Each derives its numbers from `size`, which is a number of keys.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping

from services.etcd.api import auth_pb2, election_pb2, lock_pb2
from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from services.etcd.client.retry import Effect
from tests.bench.growth.key_jobs import RANGE, SHAPES, read_events, transactions
from tests.bench.growth.meter import Meter, expect
from tests.faults.processes import Member
from tests.harness import ports

_LOCK = methods.Method(
    "/v3lockpb.Lock/Lock", lock_pb2.LockRequest, lock_pb2.LockResponse, Effect.ONCE
)
_UNLOCK = methods.Method(
    "/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest, lock_pb2.UnlockResponse, Effect.ONCE
)
_CAMPAIGN = methods.Method(
    "/v3electionpb.Election/Campaign",
    election_pb2.CampaignRequest,
    election_pb2.CampaignResponse,
    Effect.ONCE,
)
_RESIGN = methods.Method(
    "/v3electionpb.Election/Resign",
    election_pb2.ResignRequest,
    election_pb2.ResignResponse,
    Effect.ONCE,
)
_HOUR = 3600


async def _grant(meter: Meter, leases: range, ttl: int = _HOUR) -> None:
    requests = (pb.LeaseGrantRequest(ID=lease, TTL=ttl) for lease in leases)
    await meter.call_all(methods.LEASE_GRANT, requests)


async def _leases(meter: Meter, size: int) -> None:
    leases = range(1, size // 25 + 1)

    async def count() -> int:
        return len((await meter.call(methods.LEASE_LEASES, pb.LeaseLeasesRequest())).leases)

    async def have_expired() -> bool:
        return not await count()

    with meter.job("grant"):
        await _grant(meter, leases)
    with meter.job("renew"):
        stream = meter.stream(methods.LEASE_KEEP_ALIVE)
        for lease in leases:
            await stream.write(pb.LeaseKeepAliveRequest(ID=lease))
            await stream.read()
    stream.cancel()
    with meter.job("list"):
        expect(await count(), len(leases), "leases")
    with meter.job("attach all keys to one"):
        await meter.call_all(methods.TXN, transactions(SHAPES["keys in order"](size), lease=1))
    with meter.job("list its keys"):
        found = await meter.call(
            methods.LEASE_TIME_TO_LIVE, pb.LeaseTimeToLiveRequest(ID=1, keys=True)
        )
    expect(len(found.keys), size, "keys")
    with meter.job("revoke"):
        requests = (pb.LeaseRevokeRequest(ID=lease) for lease in leases)
        await meter.call_all(methods.LEASE_REVOKE, requests)
    with meter.job("grant and expire"):
        await _grant(meter, leases, ttl=2)
        await meter.until(have_expired)


async def _watchers(meter: Meter, size: int) -> None:
    keys = [b"k/%08d" % number for number in range(size // 25)]
    ends: Mapping[str, Callable[[bytes], bytes]] = {
        "keys": lambda _: b"",
        "ranges": lambda key: key + b"z",
    }
    for kind, end_of in ends.items():
        watch = meter.stream(methods.WATCH)
        with meter.job(f"watch {kind}"):
            for key in keys:
                create = pb.WatchCreateRequest(key=key, range_end=end_of(key))
                await watch.write(pb.WatchRequest(create_request=create))
                await watch.read()
                await meter.call(methods.PUT, pb.PutRequest(key=b"unwatched"))
        with meter.job(f"write to the watched {kind}"):
            await meter.call_all(methods.PUT, (pb.PutRequest(key=key) for key in keys))
            await read_events(watch, len(keys))
        with meter.job(f"delete the watched {kind}"):
            await meter.call(methods.DELETE_RANGE, pb.DeleteRangeRequest(**RANGE))
            await read_events(watch, len(keys))
        with meter.job(f"cancel the watches of {kind}"):
            for number in range(len(keys)):
                cancel = pb.WatchCancelRequest(watch_id=number)
                await watch.write(pb.WatchRequest(cancel_request=cancel))
                await watch.read()
        watch.cancel()


def _permission(key: str) -> auth_pb2.Permission:
    return auth_pb2.Permission(permType=auth_pb2.Permission.READWRITE, key=key.encode())


async def _users(meter: Meter, size: int) -> None:
    names = [f"name-{number}" for number in range(size // 250)]
    everyone = [*names, "root"]

    async def log_in(name: str) -> None:
        meter.metadata = ()
        request = pb.AuthenticateRequest(name=name, password="p")
        meter.metadata = (("token", (await meter.call(methods.AUTHENTICATE, request)).token),)

    with meter.job("add users and roles"):
        users = (pb.AuthUserAddRequest(name=name, password="p") for name in everyone)
        await meter.call_all(methods.USER_ADD, users)
        await meter.call_all(methods.ROLE_ADD, (pb.AuthRoleAddRequest(name=n) for n in everyone))
        grants = (pb.AuthUserGrantRoleRequest(user=name, role=name) for name in everyone)
        await meter.call_all(methods.USER_GRANT_ROLE, grants)
    role = names[0]
    with meter.job("grant permissions to one role"):
        permissions = (
            pb.AuthRoleGrantPermissionRequest(name=role, perm=_permission(name)) for name in names
        )
        await meter.call_all(methods.ROLE_GRANT_PERMISSION, permissions)
    with meter.job("enable, log in and write"):
        await meter.call(methods.AUTH_ENABLE, pb.AuthEnableRequest())
        await log_in(names[0])
        await meter.call_all(methods.PUT, (pb.PutRequest(key=name.encode()) for name in names))
    await log_in("root")
    with meter.job("list, get and disable"):
        await meter.call(methods.USER_LIST, pb.AuthUserListRequest())
        await meter.call(methods.ROLE_LIST, pb.AuthRoleListRequest())
        await meter.call(methods.USER_GET, pb.AuthUserGetRequest(name=names[0]))
        await meter.call(methods.ROLE_GET, pb.AuthRoleGetRequest(role=role))
        await meter.call(methods.AUTH_STATUS, pb.AuthStatusRequest())
        await meter.call(methods.AUTH_DISABLE, pb.AuthDisableRequest())
    meter.metadata = ()
    with meter.job("change passwords"):
        changes = (pb.AuthUserChangePasswordRequest(name=name, password="q") for name in names)
        await meter.call_all(methods.USER_CHANGE_PASSWORD, changes)
    with meter.job("revoke permissions"):
        revocations = (pb.AuthRoleRevokePermissionRequest(role=role, key=n.encode()) for n in names)
        await meter.call_all(methods.ROLE_REVOKE_PERMISSION, revocations)
    with meter.job("delete roles and users"):
        await meter.call(
            methods.USER_REVOKE_ROLE, pb.AuthUserRevokeRoleRequest(name=role, role=role)
        )
        await meter.call_all(methods.ROLE_DELETE, (pb.AuthRoleDeleteRequest(role=n) for n in names))
        await meter.call_all(methods.USER_DELETE, (pb.AuthUserDeleteRequest(name=n) for n in names))


async def _queues(meter: Meter, size: int) -> None:
    leases = range(1, size // 250 + 1)
    await _grant(meter, leases)

    async def lock(lease: int) -> None:
        held = await meter.call(_LOCK, lock_pb2.LockRequest(name=b"lock", lease=lease))
        await meter.call(_UNLOCK, lock_pb2.UnlockRequest(key=held.key))

    async def lead(lease: int) -> None:
        won = await meter.call(_CAMPAIGN, election_pb2.CampaignRequest(name=b"vote", lease=lease))
        await meter.call(_RESIGN, election_pb2.ResignRequest(leader=won.leader))

    for name, take_turn in (("all wait for one lock", lock), ("all stand for election", lead)):
        with meter.job(name):
            await asyncio.gather(*map(take_turn, leases))


async def _members(meter: Meter, size: int) -> None:
    meter.command("start of etcdctl get", "get", "key", rounds=5)
    await meter.call_all(methods.TXN, transactions(SHAPES["keys in order"](size)))
    cluster = meter.cluster
    learner = Member("learner", cluster.directory, ports.reserve_one(), ports.reserve_one())
    with meter.job("a new member catches up"):
        request = pb.MemberAddRequest(peerURLs=[learner.peer_url], isLearner=True)
        added = (await meter.call(methods.MEMBER_ADD, request)).member.ID
        cluster.members.append(learner)
        cluster.start(learner, state="existing")
        await asyncio.to_thread(cluster.wait_healthy)
    with meter.job("promote, list, update and remove"):
        await meter.call(methods.MEMBER_PROMOTE, pb.MemberPromoteRequest(ID=added))
        await meter.call(methods.MEMBER_LIST, pb.MemberListRequest())
        update = pb.MemberUpdateRequest(ID=added, peerURLs=[learner.peer_url])
        await meter.call(methods.MEMBER_UPDATE, update)
        await meter.call(methods.MEMBER_REMOVE, pb.MemberRemoveRequest(ID=added))


async def _v2(meter: Meter, size: int) -> None:
    numbers = range(size // 50)

    async def has_expired() -> bool:
        return b'"nodes"' not in await meter.http("GET", "/v2/keys/brief")

    with meter.job("set in one directory"):
        for number in numbers:
            await meter.http("PUT", f"/v2/keys/tree/flat/{number}", "value=v")
    with meter.job("set in new directories"):
        for number in numbers:
            await meter.http("PUT", f"/v2/keys/tree/deep/{number}/a/b", "value=v")
    with meter.job("create in order"):
        for _ in numbers:
            await meter.http("POST", "/v2/keys/tree/queue", "value=v")
    with meter.job("list a directory"):
        await meter.http("GET", "/v2/keys/tree/deep")
    with meter.job("list recursively"):
        listed = await meter.http("GET", "/v2/keys/tree?recursive=true&sorted=true")
    expect(listed.count(b'"value"'), 3 * len(numbers), "keys")
    with meter.job("delete recursively"):
        await meter.http("DELETE", "/v2/keys/tree?recursive=true")
    with meter.job("set and expire"):
        for number in numbers:
            await meter.http("PUT", f"/v2/keys/brief/{number}", "value=v&ttl=1")
        await meter.until(has_expired)


SCENARIOS: Mapping[str, Callable[[Meter, int], Awaitable[None]]] = {
    "leases": _leases,
    "watchers": _watchers,
    "users": _users,
    "queues": _queues,
    "members": _members,
    "v2": _v2,
}
