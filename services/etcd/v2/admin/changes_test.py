from __future__ import annotations

import asyncio

import pytest

from services.etcd.api import internal_pb2, rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.member import backup
from services.etcd.raft.model import ConfState
from services.etcd.rpc.auth import AuthService
from services.etcd.rpc.service_base import ServiceBase
from services.etcd.rpc.testkit import SingleNode
from services.etcd.state.backend import Settings
from services.etcd.state.results import Result
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.bolt import BoltReader, BoltWriter
from services.etcd.v2.admin import auth_switch
from services.etcd.v2.admin.access import Caller
from services.etcd.v2.admin.changes import AuthChanges
from services.etcd.v2.admin.documents import Struct
from services.etcd.v2.admin.errors import Refused
from services.etcd.v2.admin.roles import Roles
from services.etcd.v2.admin.users import Users


class Member(SingleNode):
    """A node whose entry number `failing` is refused, or is applied but reported as timed out."""

    def __init__(self):
        super().__init__(Settings(bcrypt_cost=4))
        self.failing, self.error = 0, ErrorCode.TIMEOUT
        self.changes = AuthChanges(self)
        self.caller = Caller(self.machine, None, guest=True)

    def propose(self, data, request_id, done):
        self.failing -= 1
        failure = Result(request_id, error_code=self.error)
        if self.failing:
            super().propose(data, request_id, done)
        elif self.error is ErrorCode.TIMEOUT:
            super().propose(data, request_id, lambda result: done(failure))
        else:
            done(failure)

    async def user(self, name, **fields):
        await Users(self.changes).put(self.caller, name, Struct({"user": name, **fields}))

    async def role(self, name, **fields):
        lists = {field: {"kv": {"read": both, "write": both}} for field, both in fields.items()}
        await Roles(self.changes).put(self.caller, name, Struct({"role": name, **lists}))

    async def enable(self):
        await auth_switch.enable(self.changes, self.caller)

    def accounts(self):
        return self.machine.auth.users, self.machine.auth.roles


async def prepared():
    member = Member()
    await member.role("r", permissions=["/a", "/b"])
    await member.user("u", password="p", roles=["r"])
    await member.user("root", password="p")
    return member


@pytest.mark.parametrize("error", [ErrorCode.ROLE_NOT_FOUND, ErrorCode.TIMEOUT])
@pytest.mark.parametrize("failing", [1, 2, 3])
@pytest.mark.parametrize(
    "change",
    [
        lambda member: member.user("v", password="p", roles=["r", "root"]),
        lambda member: member.user("u", password="q", grant=["root"], revoke=["r"]),
        lambda member: member.role("s", permissions=["/a", "/b"]),
        lambda member: member.role("r", grant=["/c"], revoke=["/a", "/b"]),
    ],
)
def test_a_change_that_fails_midway_is_undone(change, failing, error):
    async def run():
        member = await prepared()
        before = member.accounts()
        member.failing, member.error = failing, error
        with pytest.raises(EtcdError if error is ErrorCode.TIMEOUT else Refused):
            await change(member)
        assert member.accounts() == before

    asyncio.run(run())


def test_a_refused_enable_leaves_no_guest_role():
    async def run():
        member = await prepared()
        member.failing, member.error = 3, ErrorCode.ROOT_USER_NOT_EXIST
        with pytest.raises(Refused):
            await member.enable()
        assert member.machine.auth.role("guest") is None

    asyncio.run(run())


def test_an_enable_that_times_out_admits_no_guests():
    async def run():
        member = await prepared()
        member.failing = 3
        with pytest.raises(EtcdError):
            await member.enable()
        assert member.machine.auth.enabled
        assert not member.caller.may_read(b"/k")

    asyncio.run(run())


def test_concurrent_grants_of_one_pattern_are_both_kept():
    async def run():
        member = await prepared()
        roles = Roles(member.changes)
        bodies = ({"role": "r", "grant": {"kv": {kind: ["/c"]}}} for kind in ("read", "write"))
        await asyncio.gather(*(roles.put(member.caller, "r", Struct(body)) for body in bodies))
        patterns = ["/a", "/b", "/c"]
        assert roles.get("r")["permissions"]["kv"] == {"read": patterns, "write": patterns}

    asyncio.run(run())


def test_enabling_gives_the_root_role_to_a_root_user_of_v3():
    member = Member()
    member.machine.auth.add_user(rpc_pb2.AuthUserAddRequest(name="root"))
    asyncio.run(member.enable())
    assert member.machine.auth.enabled


def test_a_v3_client_cannot_admit_guests():
    class Anonymous:
        metadata = ()

    async def run():
        member = await prepared()
        entry = internal_pb2.InternalAuthEnableRequest(v2_guests=True).SerializeToString()
        enable = AuthService(ServiceBase(member)).proposal(1000)
        await enable(rpc_pb2.AuthEnableRequest.FromString(entry), Anonymous())
        assert member.machine.auth.enabled and not member.machine.auth.v2_guests

    asyncio.run(run())


@pytest.mark.parametrize("guests", [False, True])
def test_snapshots_keep_whether_guests_are_admitted(guests):
    machine = asyncio.run(prepared()).machine
    machine.auth.enable(guests)
    loaded, restored = StateMachine(), StateMachine()
    loaded.load(machine.dump(ConfState((1,))))
    file = bytearray()

    def write(offset, data):
        file.extend(bytes(max(0, offset - len(file))))
        file[offset : offset + len(data)] = data

    writer = BoltWriter(write)
    list(backup.write_steps(writer, machine, ConfState((1,))))
    writer.finish()
    restored.store.load(backup.read(BoltReader(bytes(file)), restored))
    assert loaded.auth.v2_guests is restored.auth.v2_guests is guests
