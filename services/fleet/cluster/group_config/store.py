"""Reading and editing the stored configs, for the API. Every function may raise StoreError.

Each group has a `History` of revisions, and a revision names its file, the *text*, by a digest. An
edit only appends a revision. The leader then rolls it out, by writing each machine's *target*: the
list of revisions (*layers*) that the machine is to run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain

from services.fleet.cluster.ca import records
from services.fleet.cluster.group_config import groups, history, keys
from services.fleet.cluster.group_config.groups import GroupError
from services.fleet.cluster.group_config.history import History, Outcome
from services.fleet.cluster.group_config.model import digest_of
from services.fleet.cluster.group_config.snapshot import OVERRIDES, PREFIXES, Snapshot
from services.fleet.registry import Change, Guard, Store, StoreError
from services.lib.runtime.tasks import until_first_error

_MAX_ATTEMPTS = 50


@dataclass(frozen=True, slots=True)
class Edit:
    """What a request has done to a group."""

    group: str
    revision: int
    """The revision that the group's machines have or are getting, or 0 if there is none."""
    changed: bool
    retried: int = 0
    """The number of machines that try an unchanged revision again."""


async def read(store: Store, prefixes: Iterable[str] = PREFIXES) -> Snapshot:
    """Return a snapshot of the keys under some prefixes."""
    results = await until_first_error(*map(store.read, prefixes))
    return Snapshot(chain.from_iterable(items for items, _ in results))


async def read_history(store: Store, group: str) -> History:
    """Return a group's history. Raises GroupError if it has none."""
    return _require(Snapshot((await store.get([keys.GROUPS + group])).values()), group)


async def read_text(store: Store, digest: str) -> bytes:
    """Return a stored config. Raises GroupError if its revision has just been dropped."""
    item = (await store.get([keys.TEXTS + digest])).get(keys.TEXTS + digest)
    if item is None:
        raise GroupError("the registry no longer has this config")
    return item.value or b""


async def may_fetch(store: Store, machine: str, digest: str) -> bool:
    """Return whether a machine has been ordered to apply a config of one of its groups.

    The target alone is not enough, because it may repeat layers that the machine claims to have.
    """
    own = [
        prefix + machine for prefix in (keys.TARGETS, keys.STATUSES, OVERRIDES, records.MACHINES)
    ]
    snapshot = await read(store, (keys.GROUPS, *own))
    node = snapshot.nodes().get(machine)
    if node is None or node.target is None:
        return False
    return any(
        layer.digest == digest
        and snapshot.outcome(layer) is not None
        and node.belongs_to(layer.group)
        for layer in node.target.layers
    )


async def set_configs(
    store: Store, configs: Mapping[str, bytes], author: str, now: float
) -> list[Edit]:
    """Store a config for each of some groups, all or none."""
    digests = {group: digest_of(data) for group, data in configs.items()}

    def edit(snapshot: Snapshot) -> list[History]:
        # Rollouts run in the order of their times.
        ordered = enumerate(sorted(configs, key=groups.precedence))
        return [snapshot.history(g).add(digests[g], author, now + i / 1000) for i, g in ordered]

    return await _commit(store, edit, {digests[group]: configs[group] for group in configs})


async def remove(store: Store, group: str, author: str, now: float) -> Edit:
    """Add a revision that removes a group's config. Raises GroupError."""

    def edit(snapshot: Snapshot) -> list[History]:
        is_kept = any(node.layer(group) for node in snapshot.nodes().values())
        stored = snapshot.history(group) if is_kept else _require(snapshot, group)
        return [stored.add("", author, now)]

    return (await _commit(store, edit, {}))[0]


async def roll_back(store: Store, group: str, number: int | None, author: str, now: float) -> Edit:
    """Add a revision that repeats an earlier one, by default the last good. Raises GroupError."""

    def edit(snapshot: Snapshot) -> list[History]:
        stored = _require(snapshot, group)
        if number is None and stored.revisions[-1].outcome is Outcome.FAILED:
            return [stored]  # The leader has rolled it back.
        source = stored.previous() if number is None else stored.find(number)
        digest, restores = (source.digest, source.number) if source else ("", 0)
        return [stored.add(digest, author, now, restores)]

    return (await _commit(store, edit, {}))[0]


def _require(snapshot: Snapshot, group: str) -> History:
    if group not in snapshot.histories:
        raise GroupError(
            f"no config is stored for {group}", "list the groups", command="fleetctl config list"
        )
    return snapshot.histories[group]


async def _commit(
    store: Store, edit: Callable[[Snapshot], Sequence[History]], texts: Mapping[str, bytes]
) -> list[Edit]:
    """Store the histories that `edit` returns, and delete the texts that no history has left."""
    for _ in range(_MAX_ATTEMPTS):
        marker = (await store.get([keys.EDITED])).get(keys.EDITED)
        snapshot = await read(store)
        edited = edit(snapshot)
        changed = [each for each in edited if each is not snapshot.histories.get(each.group)]
        before = _digests(snapshot.histories.values())
        after = _digests((snapshot.histories | {each.group: each for each in changed}).values())
        puts = [(keys.GROUPS + each.group, history.encode(each)) for each in changed]
        guards = (
            # Every edit writes this key, so that none deletes a text that another has just used.
            Guard(keys.EDITED, revision=marker.revision if marker else 0),
            *snapshot.unchanged(*(key for key, _ in puts)),
        )
        puts += [(keys.TEXTS + digest, texts[digest]) for digest in after - before]
        deletes = tuple(keys.TEXTS + digest for digest in before - after)
        change = Change(guards, (*puts, (keys.EDITED, b"")), deletes)
        if not changed or (await store.commit([change]))[0]:
            return [
                Edit(
                    each.group,
                    each.current.number if each.current else 0,
                    each in changed,
                    0 if each in changed else await _retry(store, snapshot, each),
                )
                for each in edited
            ]
    raise StoreError("too many concurrent changes of configs", "try again")


async def _retry(store: Store, snapshot: Snapshot, stored: History) -> int:
    """Make the leader order the machines again that have failed to get a group's good revision.

    Deleting a machine's target makes the leader forget its failure. Return the number deleted.
    """
    targets = [
        keys.TARGETS + node.id
        for node in snapshot.nodes().values()
        if node.stuck or node.passed_over
        if node.layer(stored.group) not in (wanted := snapshot.wanted(node))
        if node.layer(stored.group) or stored.layer(stored.good) in wanted
    ]
    return sum(await store.commit([Change(snapshot.unchanged(t), (), (t,)) for t in targets]))


def _digests(histories: Iterable[History]) -> set[str]:
    return {r.digest for each in histories for r in each.revisions if r.digest}
