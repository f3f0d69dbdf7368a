"""Reading and editing the stored configs, for the API. Every function may raise StoreError.

An edit only appends a revision. The leader then rolls it out, by writing each machine's target.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain

from services.cluster.ca import records
from services.cluster.group_config import groups, history, keys
from services.cluster.group_config.groups import GroupError
from services.cluster.group_config.history import History, Outcome
from services.cluster.group_config.model import digest_of
from services.cluster.group_config.snapshot import OVERRIDES, PREFIXES, Snapshot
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

    A config may have secrets, and a worker can get a layer into its own target by lying. For
    example, a worker outside `role=db` reports that it runs that group's layer, and the leader
    repeats the layer in the worker's target. So it is not enough that the target has the layer. The
    layer must also be in its group's history, and the machine must belong to the group.
    """
    own = [
        prefix + machine for prefix in (keys.TARGETS, keys.STATUSES, OVERRIDES, records.MACHINES)
    ]
    snapshot = await read(store, (keys.GROUPS, records.BOUND_GROUPS, *own))
    node = snapshot.nodes().get(machine)
    if node is None or node.target is None:
        return False
    return any(
        layer.digest == digest
        and snapshot.outcome(layer) is not None  # The group's history has the layer.
        and node.belongs_to(layer.group)
        for layer in node.target.layers
    )


async def set_configs(
    store: Store, configs: Mapping[str, bytes], author: str, now: float
) -> list[Edit]:
    """Store a config for each of some groups, all or none."""
    digests = {group: digest_of(data) for group, data in configs.items()}

    def edit(snapshot: Snapshot) -> list[History]:
        # Rollouts run in the order of their revisions' times. Those are set a millisecond apart,
        # so that a wide group such as `all` is rolled out before a narrow one such as `role=web`.
        ordered = enumerate(sorted(configs, key=groups.precedence))
        return [
            snapshot.history(group).add(digests[group], author, now + position / 1000)
            for position, group in ordered
        ]

    return await _commit(store, edit, {digests[group]: configs[group] for group in configs})


async def remove(store: Store, group: str, author: str, now: float) -> Edit:
    """Add a revision that removes a group's config. Raises GroupError.

    A revision with an empty digest stands for "no config". The group must have a history, unless a
    machine still runs its config, as happens after the registry was lost.
    """

    def edit(snapshot: Snapshot) -> list[History]:
        is_in_use = any(node.layer(group) for node in snapshot.nodes().values())
        stored = snapshot.history(group) if is_in_use else _require(snapshot, group)
        return [stored.add("", author, now)]

    return (await _commit(store, edit, {}))[0]


async def roll_back(store: Store, group: str, number: int | None, author: str, now: float) -> Edit:
    """Add a revision that repeats an earlier one, by default the last good. Raises GroupError.

    `number` names the revision to repeat. If it is None and the newest revision has failed, nothing
    is added, because the leader has undone that revision already. If it is None and no revision has
    ever been good, the new revision removes the config.
    """

    def edit(snapshot: Snapshot) -> list[History]:
        stored = _require(snapshot, group)
        if number is None and stored.revisions[-1].outcome is Outcome.FAILED:
            return [stored]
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
    """Store the histories that `edit` returns, and delete the texts that no history has left.

    `texts` has the new files, by digest. If another request or the leader writes in between, `edit`
    is called again with a new snapshot. If `edit` returns a history unchanged, as when the same
    file is set twice, the machines that have failed to apply that config try again.
    """
    for _ in range(_MAX_ATTEMPTS):
        marker = (await store.get([keys.EDITED])).get(keys.EDITED)
        snapshot = await read(store)
        edited = edit(snapshot)
        changed = [
            stored for stored in edited if stored is not snapshot.histories.get(stored.group)
        ]
        change = _transaction(snapshot, changed, texts, marker.revision if marker else 0)
        if not changed or (await store.commit([change]))[0]:
            return [
                Edit(
                    stored.group,
                    revision=stored.current.number if stored.current else 0,
                    changed=stored in changed,
                    retried=0 if stored in changed else await _retry(store, snapshot, stored),
                )
                for stored in edited
            ]
    raise StoreError("too many concurrent changes of configs", "try again")


def _transaction(
    snapshot: Snapshot, changed: Sequence[History], texts: Mapping[str, bytes], edited_at: int
) -> Change:
    """Return what stores the changed histories. `edited_at` is the revision of `keys.EDITED`."""
    digests_before = _digests(snapshot.histories.values())
    new_histories = snapshot.histories | {stored.group: stored for stored in changed}
    digests_after = _digests(new_histories.values())
    puts = [(keys.GROUPS + stored.group, history.encode(stored)) for stored in changed]
    guards = (
        # Every edit writes this key, so two concurrent edits cannot both commit. Otherwise one
        # could delete an unused text while the other adds a revision that names that text.
        Guard(keys.EDITED, revision=edited_at),
        *snapshot.unchanged(*(key for key, _ in puts)),
    )
    puts += [(keys.TEXTS + digest, texts[digest]) for digest in digests_after - digests_before]
    deletes = tuple(keys.TEXTS + digest for digest in digests_before - digests_after)
    return Change(guards, (*puts, (keys.EDITED, b"")), deletes)


async def _retry(store: Store, snapshot: Snapshot, stored: History) -> int:
    """Give the machines that have failed to get a group's config another attempt.

    Two kinds of machines are retried. A `stuck` machine has failed with layers that work elsewhere.
    A `passed_over` machine has postponed its target, or has not responded. Deleting the target
    makes the leader forget the failure, and write a new target.

    Only the machines that are wrong about this group are retried. If a machine has the right layer
    of `all` and lacks that of `role=db`, setting the config of `all` again does not retry it.

    Return the number of deleted targets.
    """
    targets = []
    for node in snapshot.nodes().values():
        if not (node.stuck or node.passed_over):
            continue
        wanted = snapshot.wanted(node)
        running = node.layer(stored.group)
        has_wrong_layer = running is not None and running not in wanted
        lacks_layer = running is None and stored.layer(stored.good) in wanted
        if has_wrong_layer or lacks_layer:
            targets.append(keys.TARGETS + node.id)
    deletions = [Change(snapshot.unchanged(key), deletes=(key,)) for key in targets]
    return sum(await store.commit(deletions))


def _digests(histories: Iterable[History]) -> set[str]:
    return {
        revision.digest for stored in histories for revision in stored.revisions if revision.digest
    }
