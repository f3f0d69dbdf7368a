"""Member bootstrap: create a new cluster, join an existing cluster, or restart from disk.

Each initial member of a new cluster writes an identical first snapshot, which contains the members
from the flags, and starts its log after that snapshot. A joining member starts with an empty log
and receives a snapshot from the leader. `lost_data` refuses either if it has run before.

An initial member is *unconfirmed* until it has passed `lost_data.confirm`. A file in the data
directory marks it as such.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Any

from services.etcd.daemon.config import Config
from services.etcd.daemon.errors import BootstrapError, UpstreamPeerError
from services.etcd.member.ids import cluster_id, member_id
from services.etcd.member.replication.wal_writer import LogStorage
from services.etcd.member.startup import lost_data
from services.etcd.member.startup.discovery_srv import find_members
from services.etcd.member.startup.initial_cluster import (
    check_joining,
    check_new_cluster,
    find_joining,
)
from services.etcd.mvcc.errors import CorruptDumpError
from services.etcd.raft.model import ConfState, HardState
from services.etcd.state.membership import Member
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.entries import decode_entries
from services.etcd.storage.errors import CorruptError, StorageError
from services.etcd.storage.layout import DataDir, Identity
from services.etcd.storage.records import RecordType
from services.etcd.storage.snapshots import SnapshotStore
from services.etcd.storage.wal import SnapshotMark, Wal, WalSummary, replay, scan_wal

log = logging.getLogger("strake.etcd.server")

FetchMembers = Callable[[str], Awaitable[dict[str, Any]]]
"""A function that requests the member list from a peer URL."""
Discover = Callable[[Config, Callable[[], None]], Awaitable[Config]]
"""The type of `discovery_protocol.discover`."""

_FIRST = 1
"""The index and term of a new cluster's first snapshot."""
_PEER_PROBE_TIMEOUT = 1.0
"""Timeout for the first request to a peer, which may itself be starting."""


@dataclass(slots=True)
class StartState:
    """The bootstrapped identity and storage from which a `Node` starts."""

    identity: Identity
    storage: LogStorage
    wal: Wal
    applied: int
    fresh: bool
    """Whether the member was created now, rather than loaded from the data directory."""
    unconfirmed: bool = False
    """Whether it must pass `lost_data.confirm` before it takes part in raft."""


async def prepare(
    config: Config,
    data: DataDir,
    machine: StateMachine,
    fetch_members: FetchMembers,
    discover: Discover | None = None,
) -> StartState:
    """Prepare the data directory and load the state machine from it.

    `discover`, if given, finds the initial members of a new cluster.

    Raises StorageError, BootstrapError, SrvError, OSError.
    """
    data.prepare()
    data.lock()
    data.wal().remove_temp_files()
    data.snap().remove_temp_files()
    unconfirmed = _is_unconfirmed(data)
    if unconfirmed and config.join_existing:
        # The member never took part in raft, so it can give up its founding and join instead.
        data.discard_unconfirmed()
    if data.exists:
        start_state = resume(data, machine)
        start_state.unconfirmed = unconfirmed
        if not unconfirmed:
            data.confirm()  # Remove any mark that an older release has left.
        if not machine.cluster.members:
            # The member joined, but stopped before it received the membership from the leader.
            responses = await _fetch_from_peers(find_members(config), fetch_members)
            _add_members(responses[0], machine)
        return start_state
    _clear_unfinished(data)
    config = find_members(config)
    if config.join_existing:
        return await _join(config, data, machine, fetch_members)
    if discover is not None:
        config = await _discover_members(config, data, discover, fetch_members)
    return await _create_cluster(config, data, machine, fetch_members)


async def _discover_members(
    config: Config, data: DataDir, discover: Discover, fetch_members: FetchMembers
) -> Config:
    own_id = member_id(config.advertise_peer_urls, config.token)
    config = await discover(config, lambda: data.mark_unconfirmed(own_id))
    if data.unconfirmed() != own_id:
        # Without the mark, the token was already full, so this member may have run before.
        await _check_used_token(config, own_id, fetch_members)
    return config


def _is_unconfirmed(data: DataDir) -> bool:
    """Return whether the directory has a founding member that never took part in raft.

    The log is checked too, because older releases run a member without removing the mark.
    """
    if not (data.exists and data.unconfirmed()):
        return False
    wal_summary = scan_wal(data.wal())
    return wal_summary is not None and max(wal_summary.last_index, wal_summary.state.term) <= _FIRST


def _clear_unfinished(data: DataDir) -> None:
    """Remove the files left by a bootstrap that was interrupted.

    Raises:
        BootstrapError: the WAL has more entries than a bootstrap writes.
    """
    wal_summary = scan_wal(data.wal())
    if wal_summary is not None and wal_summary.last_index > _FIRST:
        raise BootstrapError(
            f"{data.path} contains a WAL, but member/identity is missing",
            "restore that file; it contains the cluster ID and the member ID",
        )
    for files in (data.wal(), data.snap()):
        for name in files.names():
            files.remove(name)


# --- a new cluster


def initial_members(config: Config) -> tuple[Member, ...]:
    """Return the members listed in --initial-cluster. Raises BootstrapError."""
    check_new_cluster(config.name, config.initial_cluster, config.advertise_peer_urls)
    # The first snapshot must be identical on all members, and SRV records have no member names.
    keep_names = not config.extra["discovery_srv"]
    return tuple(
        Member(member_id(urls, config.token), tuple(urls), name=name if keep_names else "")
        for name, urls in config.initial_cluster.items()
    )


async def _create_cluster(
    config: Config, data: DataDir, machine: StateMachine, fetch_members: FetchMembers
) -> StartState:
    members = initial_members(config)
    own_id = member_id(config.initial_cluster[config.name], config.token)
    identity = Identity(cluster_id(m.member_id for m in members), own_id, config.name)
    outcomes = await lost_data.ask_all(fetch_members, _other_urls(config), _PEER_PROBE_TIMEOUT)
    responses = (outcome for outcome in outcomes.values() if isinstance(outcome, dict))
    lost_data.check(own_id, identity.cluster, responses)
    for member in members:
        machine.cluster.add(member)
    data.mark_unconfirmed(own_id)
    start_state = new_member(data, machine, identity, index=_FIRST, term=_FIRST)
    start_state.unconfirmed = True
    return start_state


async def _check_used_token(config: Config, own_id: int, fetch_members: FetchMembers) -> None:
    """Refuse a member that a full token lists, unless all others report that it never ran."""
    members = initial_members(config)
    outcomes = await lost_data.ask_all(fetch_members, _other_urls(config))
    responses = {url: outcome for url, outcome in outcomes.items() if isinstance(outcome, dict)}
    cluster = cluster_id(m.member_id for m in members)
    lost_data.check(own_id, cluster, responses.values())
    witnesses = {
        url for url, response in responses.items() if int(response["cluster"], 16) == cluster
    }
    others = [m for m in members if m.member_id != own_id]
    # Every other member must have responded on one of its URLs, as a member of this cluster.
    if not others or any(witnesses.isdisjoint(m.peer_urls) for m in others):
        evidence = "it is registered under the discovery token, whose cluster is complete"
        raise lost_data.LostDataError(own_id, evidence)


def _other_urls(config: Config) -> list[str]:
    others = (urls for name, urls in config.initial_cluster.items() if name != config.name)
    return sorted(chain.from_iterable(others))


def new_member(
    data: DataDir,
    machine: StateMachine,
    identity: Identity,
    index: int,
    term: int,
    store_dump: Iterable[bytes] | None = None,
) -> StartState:
    """Initialize a new member whose log starts after a snapshot of `machine` at `index`."""
    wal = Wal(data.wal(), identity.cluster, identity.member)
    start_state = begin_log(data, machine, identity, wal, index, term, store_dump=store_dump)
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
    store_dump: Iterable[bytes] | None = None,
) -> StartState:
    """Write a snapshot of `machine` at `index`, and start the log after it.

    If `resets` is true, the entries that are already in the WAL become invalid. `store_dump`
    takes the place of the machine's own store.
    """
    machine.skip(index, term)
    voters = tuple(m.member_id for m in machine.cluster.members if not m.is_learner)
    learners = tuple(m.member_id for m in machine.cluster.members if m.is_learner)
    mark = SnapshotMark(index, term, ConfState(voters, learners), resets)
    writer = SnapshotStore(data.snap()).write(mark)
    for chunk in machine.dump(mark.conf_state, store_dump):
        writer.add(chunk)
    writer.finish()
    state = HardState(term, 0, index)
    wal.append(state=state, mark=mark).execute()
    storage = LogStorage()
    storage.start_at(mark)
    storage.set_hard_state(state)
    return StartState(identity, storage, wal, applied=index, fresh=True)


# --- joining an existing cluster


async def _join(
    config: Config, data: DataDir, machine: StateMachine, fetch_members: FetchMembers
) -> StartState:
    check_joining(config.name, config.initial_cluster)
    responses = await _fetch_from_peers(config, fetch_members)
    response = responses[0]
    members = _add_members(response, machine)
    own = find_joining(config.name, config.initial_cluster, members)
    lost_data.check(own.member_id, cluster=0, responses=responses)
    data.confirm()  # Remove any mark from an earlier attempt to found a cluster.
    history = response.get("history", "")
    identity = Identity(int(response["cluster"], 16), own.member_id, config.name, history)
    wal = Wal(data.wal(), identity.cluster, identity.member)
    data.write_identity(identity)
    log.info("joining cluster %x as member %x", identity.cluster, identity.member)
    return StartState(identity, LogStorage(), wal, applied=0, fresh=True)


def _add_members(response: dict[str, Any], machine: StateMachine) -> tuple[Member, ...]:
    """Add the members from a peer's response. The leader's snapshot replaces them later."""
    for m in response["members"]:
        member = Member(int(m["id"], 16), tuple(m["peerURLs"]), m["isLearner"], m["name"])
        machine.cluster.add(member)
    return machine.cluster.members


async def _fetch_from_peers(
    config: Config, fetch_members: FetchMembers
) -> Sequence[lost_data.Response]:
    """Return the responses of all reachable peers, the most recent member list first."""
    outcomes = await lost_data.ask_all(fetch_members, _other_urls(config))
    if responses := [outcome for outcome in outcomes.values() if isinstance(outcome, dict)]:
        return sorted(responses, key=lambda response: -response.get("index", 0))
    for url, error in outcomes.items():
        if isinstance(error, UpstreamPeerError):
            raise BootstrapError(f"cannot join {url}: {error.message}", error.hint)
    problems = [f"{url}: {str(error) or type(error).__name__}" for url, error in outcomes.items()]
    raise BootstrapError(
        "cannot fetch the member list from any peer: " + ("; ".join(problems) or "none is listed"),
        "list running members in --initial-cluster",
    )


# --- restarting an existing member


def resume(data: DataDir, machine: StateMachine) -> StartState:
    """Restore the member from the snapshot and WAL in its data directory."""
    identity = data.identity()
    files = data.wal()
    wal_summary = scan_wal(files)
    if wal_summary is None:
        # The member joined, but stopped before it received any entries.
        wal = Wal(files, identity.cluster, identity.member)
        return StartState(identity, LogStorage(), wal, applied=0, fresh=False)
    storage = LogStorage()
    mark = _load_newest(SnapshotStore(data.snap()), wal_summary, machine)
    if mark is not None:
        storage.start_at(mark)
    elif wal_summary.headers[0].index > 1:
        raise CorruptError(
            files.path(wal_summary.headers[0].name), 0, "the snapshot before this WAL is missing"
        )
    applied = mark.index if mark is not None else 0
    _read_log(data, wal_summary, storage, applied)
    state = wal_summary.state
    commit = max(state.commit, applied)
    if commit > storage.last_index():
        raise CorruptError(
            files.path(wal_summary.headers[-1].name),
            wal_summary.tail.end,
            f"entry {commit} was committed, but the log ends at {storage.last_index()}",
        )
    storage.set_hard_state(HardState(state.term, state.vote, commit))
    wal = Wal.resume(files, wal_summary)
    log.info(
        "restarting at entry %d, term %d, snapshot index %d",
        storage.last_index(),
        state.term,
        applied,
    )
    return StartState(identity, storage, wal, applied, fresh=False)


def _load_newest(
    store: SnapshotStore, wal_summary: WalSummary, machine: StateMachine
) -> SnapshotMark | None:
    """Load the newest valid snapshot from which the WAL continues without a gap."""
    last_error: StorageError | None = None
    for mark in store.newest(wal_summary.marks):
        if wal_summary.headers[0].index > mark.index + 1:
            break
        try:
            machine.load(store.read(mark))
        except CorruptDumpError as error:
            last_error = CorruptError(store.files.path(mark.name), 0, str(error))
        except StorageError as error:
            last_error = error
        else:
            return mark
        log.warning("%s; trying an older snapshot", last_error.message)
    if last_error is not None:
        raise last_error
    return None


def _read_log(data: DataDir, wal_summary: WalSummary, storage: LogStorage, applied: int) -> None:
    if wal_summary.last_index <= applied:
        return
    for kind, payload in replay(data.wal(), wal_summary, applied + 1):
        if kind is RecordType.ENTRIES:
            storage.append(decode_entries(payload))
        elif kind is RecordType.SNAPSHOT:
            mark = SnapshotMark.decode(payload)
            if mark.resets_log:
                storage.truncate(mark.index)
