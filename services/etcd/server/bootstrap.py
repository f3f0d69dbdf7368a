"""How a node finds its place: it founds a cluster, joins one, or comes back.

Founding members agree without waiting for each other: each writes the same first snapshot, which
holds the members given by the flags, and starts its log behind it. A joining member starts empty
and gets the leader's snapshot.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from itertools import chain
from typing import Any

from services.etcd.api.cluster import Member
from services.etcd.api.state_machine import StateMachine
from services.etcd.mvcc.errors import DamagedDumpError
from services.etcd.raft.model import ConfState, HardState
from services.etcd.server.config import Config
from services.etcd.server.discovery_srv import find_members
from services.etcd.server.errors import BootstrapError, PeerError
from services.etcd.server.ids import cluster_id, member_id
from services.etcd.server.initial_cluster import check_founding, check_joining, find_joining
from services.etcd.server.wal_writer import LogStorage
from services.etcd.storage.entries import decode_entries
from services.etcd.storage.errors import CorruptError, StorageError
from services.etcd.storage.layout import DataDir, Identity
from services.etcd.storage.records import Kind
from services.etcd.storage.snapshots import SnapshotStore
from services.etcd.storage.wal import SnapshotMark, Survey, Wal, replay, survey

log = logging.getLogger("strake.etcd.server")

Ask = Callable[[str], Awaitable[dict[str, Any]]]
"""Ask whoever listens at a peer URL who is in the cluster."""

_FIRST = 1
"""Index and term of the snapshot that a cluster begins with."""
_FOUNDING_SECONDS = 1.0
"""How long others are waited for that may know this member."""


@dataclass(slots=True)
class StartState:
    """What a node starts from."""

    identity: Identity
    storage: LogStorage
    wal: Wal
    applied: int
    fresh: bool
    """Whether this start made the member."""


async def prepare(config: Config, data: DataDir, machine: StateMachine, ask: Ask) -> StartState:
    """Prepare the data directory and load the state machine from it.

    Raises StorageError, BootstrapError, SrvError, OSError.
    """
    data.prepare()
    data.lock()
    data.wal().remove_drafts()
    data.snap().remove_drafts()
    if data.exists:
        start_state = resume(config, data, machine)
        if not machine.cluster.members:
            # It joined, but nobody had told it yet who the others are.
            _learn_members(await _ask_members(find_members(config), ask), machine)
        return start_state
    _clear_unfinished(data)
    config = find_members(config)
    if config.joins:
        return await _join(config, data, machine, ask)
    if config.extra["discovery"]:
        # Imported late: few starts need an HTTP client.
        from services.etcd.server.discovery_url import discover

        config = await discover(config)
    return await _found(config, data, machine, ask)


def _clear_unfinished(data: DataDir) -> None:
    """Remove what a start left that was interrupted before the member was set up.

    Raises BootstrapError: there is more than such a start writes.
    """
    found = survey(data.wal())
    if found is not None and found.last_index > _FIRST:
        raise BootstrapError(
            f"{data.path} holds a log, but member/identity is missing",
            "restore that file; it names the cluster and the member",
        )
    for files in (data.wal(), data.snap()):
        for name in files.names():
            files.remove(name)


# --- a new cluster


def founding_members(config: Config) -> tuple[Member, ...]:
    """The members that the flags name. Raises BootstrapError."""
    check_founding(config.name, config.initial_cluster, config.advertise_peer_urls)
    # What is written here must be the same at all members, and DNS knows no names of members.
    named = not config.extra["discovery_srv"]
    return tuple(
        Member(member_id(urls, config.token), tuple(urls), name=name if named else "")
        for name, urls in config.initial_cluster.items()
    )


async def _found(config: Config, data: DataDir, machine: StateMachine, ask: Ask) -> StartState:
    members = founding_members(config)
    own = member_id(config.initial_cluster[config.name], config.token)
    if await _was_there(own, [m for m in members if m.member_id != own], ask):
        raise BootstrapError(
            f"member {own:x} has already been bootstrapped",
            "its data is lost: remove it from the cluster, add it anew, and start it with "
            "--initial-cluster-state=existing",
        )
    identity = Identity(cluster_id(m.member_id for m in members), own, config.name)
    for member in members:
        machine.cluster.add(member)
    return new_member(data, machine, identity, _FIRST, _FIRST)


async def _was_there(own: int, others: Iterable[Member], ask: Ask) -> bool:
    """Whether a member that runs already knows this one as started: it has had data, and would
    forget what it has promised."""

    async def knows_own(url: str) -> bool:
        try:
            async with asyncio.timeout(_FOUNDING_SECONDS):
                answer = await ask(url)
        except (PeerError, OSError, TimeoutError):
            return False
        return any(int(m["id"], 16) == own and m.get("clientURLs") for m in answer["members"])

    return any(await asyncio.gather(*(knows_own(url) for m in others for url in m.peer_urls)))


def new_member(
    data: DataDir, machine: StateMachine, identity: Identity, index: int, term: int
) -> StartState:
    """Set up a member whose log begins behind `machine`, at `index`."""
    wal = Wal(data.wal(), identity.cluster, identity.member)
    start_state = begin_log(data, machine, identity, wal, index, term)
    data.write_identity(identity)
    return start_state


def begin_log(
    data: DataDir,
    machine: StateMachine,
    identity: Identity,
    wal: Wal,
    index: int,
    term: int,
    resets: bool = False,
) -> StartState:
    """Write a snapshot of `machine`, and have the log go on behind it, at `index`. With `resets`
    what the log holds already does not count any more."""
    machine.skip(index, term)
    voters = tuple(m.member_id for m in machine.cluster.members if not m.is_learner)
    learners = tuple(m.member_id for m in machine.cluster.members if m.is_learner)
    mark = SnapshotMark(index, term, ConfState(voters, learners), resets)
    writer = SnapshotStore(data.snap()).write(mark)
    for chunk in machine.dump(mark.conf_state):
        writer.add(chunk)
    writer.finish()
    state = HardState(term, 0, index)
    wal.append(state=state, mark=mark).carry_out()
    storage = LogStorage()
    storage.start_at(mark)
    storage.set_hard_state(state)
    return StartState(identity, storage, wal, index, True)


# --- a running cluster


async def _join(config: Config, data: DataDir, machine: StateMachine, ask: Ask) -> StartState:
    check_joining(config.name, config.initial_cluster)
    answer = await _ask_members(config, ask)
    members = _learn_members(answer, machine)
    own = find_joining(config.name, config.initial_cluster, members)
    identity = Identity(int(answer["cluster"], 16), own.member_id, config.name)
    wal = Wal(data.wal(), identity.cluster, identity.member)
    data.write_identity(identity)
    log.info("joins cluster %x as member %x", identity.cluster, identity.member)
    return StartState(identity, LogStorage(), wal, 0, True)


def _learn_members(answer: dict[str, Any], machine: StateMachine) -> tuple[Member, ...]:
    """Whom to talk to until the leader's snapshot says who is in the cluster."""
    for m in answer["members"]:
        member = Member(int(m["id"], 16), tuple(m["peerURLs"]), m["isLearner"], m["name"])
        machine.cluster.add(member)
    return machine.cluster.members


async def _ask_members(config: Config, ask: Ask) -> dict[str, Any]:
    others = (urls for name, urls in config.initial_cluster.items() if name != config.name)
    problems: list[str] = []
    for url in sorted(chain.from_iterable(others)):
        try:
            return await ask(url)
        except (PeerError, OSError, TimeoutError) as error:
            problems.append(f"{url}: {error or type(error).__name__}")
    raise BootstrapError(
        "no member of the cluster can be asked: " + ("; ".join(problems) or "none is named"),
        "name running members in --initial-cluster",
    )


# --- a member that was there before


def resume(config: Config, data: DataDir, machine: StateMachine) -> StartState:
    """Come back with what the data directory holds."""
    identity = data.identity()
    files = data.wal()
    found = survey(files)
    if found is None:
        # A member that joined and stopped before it got anything.
        wal = Wal(files, identity.cluster, identity.member)
        return StartState(identity, LogStorage(), wal, 0, False)
    storage = LogStorage()
    mark = _load_newest(SnapshotStore(data.snap()), found, machine)
    if mark is not None:
        storage.start_at(mark)
    elif found.heads[0].index > 1:
        raise CorruptError(files.path(found.heads[0].name), 0, "no snapshot comes before this log")
    applied = mark.index if mark is not None else 0
    _read_log(data, found, storage, applied)
    state = found.state
    commit = max(state.commit, applied)
    if commit > storage.last_index():
        raise CorruptError(
            files.path(found.heads[-1].name),
            found.tail.end,
            f"entry {commit} was committed, but the log ends at {storage.last_index()}",
        )
    storage.set_hard_state(HardState(state.term, state.vote, commit))
    wal = Wal.resume(files, found)
    log.info(
        "continues at entry %d of term %d, snapshot %d", storage.last_index(), state.term, applied
    )
    return StartState(identity, storage, wal, applied, False)


def _load_newest(store: SnapshotStore, found: Survey, machine: StateMachine) -> SnapshotMark | None:
    """Load the newest snapshot that is whole and that the log continues from."""
    trouble: StorageError | None = None
    for mark in store.newest(found.marks):
        if found.heads[0].index > mark.index + 1:
            break
        try:
            machine.load(store.read(mark))
        except DamagedDumpError as error:
            trouble = CorruptError(store.files.path(mark.name), 0, str(error))
        except StorageError as error:
            trouble = error
        else:
            return mark
        log.warning("%s; trying an older snapshot", trouble.message)
    if trouble is not None:
        raise trouble
    return None


def _read_log(data: DataDir, found: Survey, storage: LogStorage, applied: int) -> None:
    if found.last_index <= applied:
        return
    for kind, payload in replay(data.wal(), found, applied + 1):
        if kind is Kind.ENTRIES:
            storage.append(decode_entries(payload))
        elif kind is Kind.SNAPSHOT:
            mark = SnapshotMark.decode(payload)
            if mark.resets:
                storage.truncate(mark.index)
