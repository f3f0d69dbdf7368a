"""`etcdctl import`: read, compare, write and verify.

The summary goes to standard output, and progress and warnings go to standard error.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from services.etcd.client import AuthError, Client, ClientConfig, EtcdError
from services.etcd.v2.migrate import accounts, keys, target
from services.etcd.v2.migrate.accounts import Accounts
from services.etcd.v2.migrate.errors import MigrationError
from services.etcd.v2.migrate.keys import Item, Plan
from services.etcd.v2.migrate.source import listed, read
from services.lib.runtime import tasks

_PROGRESS_INTERVAL_S = 1.0
_CLOCK_SKEW_NS = 10 * 10**9
"""The cluster may already have deleted an item that expires this soon by the local clock."""
_REPEAT = "repeat the command, which continues where it stopped"


def import_store(
    config: ClientConfig,
    source: Path,
    *,
    wal_dir: Path | None = None,
    overwrite: bool = False,
    dry_run: bool = False,
    keys_only: bool = False,
) -> None:
    """Import an upstream v2 store into the cluster of `config`. Raises MigrationError."""
    print(f"reading {source}", file=sys.stderr, flush=True)
    contents = read(source, wal_dir, time.time_ns())
    everything = keys.items_of(contents.tree)
    now = time.time_ns()
    items = [item for item in everything if not item.has_expired(now)]
    wanted_accounts = Accounts() if keys_only else accounts.accounts_of(contents.tree)
    _warn([*contents.warnings, *_unpadded(items)])
    print(f"found {_count(everything)}; {len(everything) - len(items)} have expired", flush=True)

    async def run() -> None:
        async with Client(config) as etcd:
            await _import(etcd, items, wanted_accounts, overwrite=overwrite, dry_run=dry_run)
            if accounts.was_enabled(contents.tree):
                _warn(await _access_warnings(etcd, keys_only))

    try:
        tasks.run(run())
    except AuthError as error:
        raise MigrationError(error.message, "import as root, with --username root") from error
    except EtcdError as error:
        hint = f"check the cluster and --endpoints, then {_REPEAT}"
        raise MigrationError(f"the import stopped: {error.message}", hint) from error
    except KeyboardInterrupt:
        raise MigrationError("the import was interrupted", _REPEAT) from None


async def _access_warnings(etcd: Client, keys_only: bool) -> list[str]:
    """Say how to close a cluster that is more open than a source with authentication."""
    if not await etcd.auth.enabled():
        # `keys_only` leaves out the source's role guest. If that role is missing, v2's
        # `auth enable` creates it with access to all keys, so recommend v3's command.
        command = f"ETCDCTL_API={3 if keys_only else 2} etcdctl auth enable"
        return [f"the source required authentication, and this cluster does not: {command}"]
    with suppress(AuthError):  # Only root may see the roles.
        if keys_only and await accounts.anonymous_access(etcd):
            return ["the source required authentication; check what the role guest may do here"]
    return []


async def _import(
    etcd: Client, items: Sequence[Item], wanted: Accounts, *, overwrite: bool, dry_run: bool
) -> None:
    await target.check_shared_store(etcd)
    stored = await keys.read(etcd, items)
    plan = keys.compare(items, stored)
    accounts_todo = await accounts.compare(etcd, wanted)
    _warn(accounts_todo.warnings)
    _refuse_conflicts(plan, accounts_todo, overwrite)
    changes = [*plan.missing, *plan.different]
    await target.check_sizes(etcd, changes)
    print(
        f"{'would write' if dry_run else 'writing'} {_count(changes)}, "
        f"{len(accounts_todo.users)} users and {len(accounts_todo.roles)} roles; "
        f"{len(plan.present)} are present already, and {len(plan.different)} are replaced",
        flush=True,
    )
    if dry_run:
        return
    await keys.reserve_in_order_names(etcd, items)
    await keys.write(etcd, changes, stored, _Progress(len(changes)).advance)
    await accounts.write(etcd, accounts_todo)
    stored = await keys.read(etcd, items)
    # Items that were present before can have another expiration time, so they need not be exact.
    rechecked = keys.compare(plan.present, stored)
    wrong = [
        *keys.unverified(changes, stored),
        *rechecked.missing,
        *rechecked.different,
        *rechecked.blocked,
    ]
    soon = time.time_ns() + _CLOCK_SKEW_NS
    if paths := [item.path for item in wrong if not item.has_expired(soon)]:
        raise MigrationError(
            f"these keys differ from the source after the import: {listed(paths)}",
            "stop the clients that write them, and repeat the import",
        )
    print(f"verified {_count(items)}")
    print(f"finished importing {sum(item.value is not None for item in items)} keys")


def _refuse_conflicts(plan: Plan, todo: Accounts, overwrite: bool) -> None:
    if plan.blocked:
        raise MigrationError(
            "nothing was imported, because these paths are a key on one side and a directory on "
            f"the other: {listed(item.path for item in plan.blocked)}",
            "remove them from the cluster",
            command="etcdctl rm --recursive PATH",
        )
    names = [
        *(item.path for item in plan.different),
        *(f"role {n}".encode() for n in todo.different),
    ]
    if names and not overwrite:
        raise MigrationError(
            f"nothing was imported, because the cluster has other data at {listed(names)}",
            "add --overwrite to replace it",
        )


def _unpadded(items: Iterable[Item]) -> Iterable[str]:
    """Warn about the in-order keys of early versions, whose names have no leading zeros."""
    # Such a key is named after the index at which it was created.
    unpadded = (item for item in items if item.name == b"%d" % item.created)
    parents = {item.path.rpartition(b"/")[0] or b"/" for item in unpadded}
    if parents:
        yield f"new in-order keys will sort before the shorter names in {listed(parents)}"


def _count(items: Sequence[Item]) -> str:
    directories = sum(item.value is None for item in items)
    return f"{len(items) - directories} keys and {directories} directories"


def _warn(warnings: Iterable[str]) -> None:
    for warning in warnings:
        print(f"warning: {warning}", file=sys.stderr, flush=True)


@dataclass(slots=True)
class _Progress:
    """Prints how much has been written, at most once per interval."""

    total: int
    done: int = 0
    printed_at: float = 0.0

    def advance(self) -> None:
        self.done += 1
        now = time.monotonic()
        if self.done == self.total or now - self.printed_at >= _PROGRESS_INTERVAL_S:
            print(f"wrote {self.done} of {self.total}", file=sys.stderr, flush=True)
            self.printed_at = now
