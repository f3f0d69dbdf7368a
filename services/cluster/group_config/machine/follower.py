"""Applies the group configs that the cluster's leader orders, and reports the machine's status.

1. Whenever it gets a new lease in etcd, the machine writes its status. It also attaches a `live`
   key to that lease, so that the key disappears when the machine is down.
2. It takes a target only if the target's serial is greater than the serial in its status. After a
   factory reset, the machine has no stored status, but etcd may still have a target from before.
   The machine copies that serial into its status, and so does not carry out the old target.
3. It fetches the *texts*, which are the target's config files, and sets its status to `APPLYING`.
   That write fails if the leader has changed the target in the meantime.
4. A job of the config service applies the layers, checks the machine's health, and reverts if that
   is bad. The result becomes the status.

The status is also kept on disk, in a `Record`, so that step 4 goes on after a restart of fleetd.
"""

from __future__ import annotations

import asyncio
import logging
import re
from contextlib import aclosing, suppress
from dataclasses import replace

from services.cluster.group_config import keys, model, texts
from services.cluster.group_config.machine import ranges, record, relay
from services.cluster.group_config.machine.jobs import Jobs
from services.cluster.group_config.machine.record import Record
from services.cluster.group_config.machine.templates import Templates
from services.cluster.group_config.model import State, Status, Target
from services.cluster.hosting import FeatureHost
from services.fleet.registry import Change, Guard, StoreError
from services.lib.errors import StrakeError
from services.lib.runtime.tasks import until_first_error

log = logging.getLogger("strake.fleet")

_RETRY_S = 1.0
_JOIN_WAIT_S = 30.0
_TARGET_WAIT_S = 5.0
_FIRST_CONFIG_WAIT_S = 120.0
_DIGEST = re.compile("[0-9a-f]{64}")


class Follower:
    """The feature that runs on every machine."""

    routes = ()

    def __init__(self, host: FeatureHost, jobs: Jobs) -> None:
        self._host = host
        self._jobs = jobs
        self._store = host.registry.store
        self._target_key = keys.TARGETS + host.machine_id
        self._status_key = keys.STATUSES + host.machine_id
        self._live_key = keys.LIVE + host.machine_id
        # `jobs.exist` is false in an image without the config service, which takes no targets.
        stored = record.load(jobs) if jobs.exist else Record(Status(state=State.UNSUPPORTED))
        self._record = stored or Record()
        self._is_new = stored is None
        """Whether there was no stored record. It is cleared at the first contact with etcd."""
        self._started_new = self._is_new
        self._target = Target(0)
        self._target_revision = 0
        self._published: bytes | None = None
        """The status that etcd has, or None if that is unknown or etcd has none."""
        self._writing = asyncio.Lock()
        self._changed = asyncio.Event()
        """Set when the status may have to be published again."""
        self._target_read = asyncio.Event()
        """Set when the target has been read from etcd, and may be a new one."""
        # These three are set once, and mark the steps for which `first_config` waits.
        self._announced = asyncio.Event()
        self._target_taken = asyncio.Event()
        self._target_done = asyncio.Event()
        self._templates = Templates(host.etcd, jobs, self.refresh)

    def refresh(self) -> None:
        """Publish the status if it has changed."""
        self._changed.set()

    async def first_config(self) -> None:
        """Delay units, for a limited time, until a new machine has its first config.

        A new machine waits until it has written its status, until the leader has sent a target, and
        until that target has been applied. If fleetd was restarted while it applied the machine's
        first layers, only the last wait remains. Any other machine does not wait.
        """
        status = self._record.status
        is_applying_first_layers = status.state is State.APPLYING and not status.layers
        with suppress(TimeoutError):
            if self._started_new:
                async with asyncio.timeout(_JOIN_WAIT_S):
                    await self._announced.wait()
                async with asyncio.timeout(_TARGET_WAIT_S):
                    await self._target_taken.wait()
            elif not is_applying_first_layers:
                return
            async with asyncio.timeout(_FIRST_CONFIG_WAIT_S):
                await self._target_done.wait()

    async def run(self) -> None:
        """Work until cancelled."""
        parts = [self._host.lease.run(self._stay_in_touch)]
        if self._jobs.exist:
            serving = relay.serve(self._host, self._jobs.runtime)
            parts += (serving, self._carry_out_targets(), self._templates.run())
        await until_first_error(*parts)

    # Talking to the leader

    async def _stay_in_touch(self, lease: int) -> None:
        is_live = False
        while True:
            with suppress(StoreError):  # the agent reports that etcd is away
                revision = await self._announce(lease, is_live)
                is_live = True
                watching = self._watch_target(lease, revision)
                await until_first_error(watching, self._publish_changes())
            await asyncio.sleep(_RETRY_S)

    async def _announce(self, lease: int, is_live: bool) -> int:
        """Write the status and the `live` key. Return the revision from which to watch the target.

        `is_live` says that the key has been written with this lease before.
        """
        # This read only gets etcd's current revision, so that the watch misses no later change.
        _, response = await ranges.read(
            self._host.etcd, self._full_target_key, {"count_only": True}
        )
        async with self._writing:
            in_etcd = await self._store.get([self._status_key, self._live_key])
            status_item = in_etcd.get(self._status_key)
            self._published = status_item.value if status_item else None
        await self._read_target()
        if self._is_new:
            self._is_new = False
            # Skip any target from before a factory reset (step 2).
            self._update(Record(Status(self._target.serial)))
        await self._publish()
        # An existing key may still be attached to an earlier lease, unless `is_live`.
        if not (is_live and self._live_key in in_etcd):
            await self._store.commit([Change(puts=((self._live_key, b""),), lease=lease)])
        self._announced.set()
        self._target_read.set()
        return int(response["header"]["revision"])

    @property
    def _full_target_key(self) -> str:
        return self._host.settings().etcd_key_prefix + self._target_key

    async def _read_target(self) -> None:
        """Read the machine's target. If it is missing or invalid, its serial and revision are 0."""
        item = (await self._store.get([self._target_key])).get(self._target_key)
        self._target = Target(0)
        self._target_revision = 0
        if item:
            with suppress(*keys.DECODE_ERRORS):
                target = keys.decode_target(item.value or b"")
                if all(_DIGEST.fullmatch(layer.digest) for layer in target.layers):
                    self._target = target
                    self._target_revision = item.revision

    async def _watch_target(self, lease: int, revision: int) -> None:
        watch = ranges.changes(self._host.etcd, ranges.single(self._full_target_key), revision)
        async with aclosing(watch) as batches:
            async for _ in batches:
                await self._read_target()
                # If the target was deleted, the status and the `live` key may be gone too.
                if not self._target_revision:
                    await self._announce(lease, is_live=True)
                self._target_read.set()

    async def _publish_changes(self) -> None:
        while True:
            await self._changed.wait()
            self._changed.clear()
            await self._publish()

    async def _publish(self) -> None:
        async with self._writing:
            value = self._encode(self._record)
            if value != self._published:
                await self._store.commit([Change(puts=((self._status_key, value),))])
                self._published = value

    def _encode(self, state: Record) -> bytes:
        """Return the status to publish.

        The metadata in the status selects the machine's groups. A config must not move its machine
        into or out of a group, so the status hides what configs have set. For example, a config
        changes `role` from web to db. `state.shadowed` then has `role=web`, and the status reports
        that value, with a note about `role=db`.

        While a target is being applied, it is not yet known what its configs change. So the
        metadata from before that target is used.
        """
        machine = self._host.machine()
        status = state.status
        metadata = status.metadata if status.state is State.APPLYING else machine.metadata
        set_by_configs = sorted(
            f"{key}={metadata[key]}" for key in state.shadowed if key in metadata
        )
        pairs = ",".join(set_by_configs)
        note = f"{pairs} is a config's, and selects no group: see `fleetctl metadata`"
        return keys.encode_status(
            replace(
                status,
                notes=(*status.notes, note) if set_by_configs else status.notes,
                metadata=model.own_metadata(metadata, state.shadowed),
                address=machine.address,
                hostname=machine.hostname,
                templates=self._templates.problems,
            )
        )

    # Carrying out targets

    async def _carry_out_targets(self) -> None:
        while True:
            if self._record.status.state is State.APPLYING:
                await self._finish()
            await self._target_read.wait()
            self._target_read.clear()
            if self._target.serial > self._record.status.serial:
                await self._take(self._target, self._target_revision)

    async def _take(self, target: Target, revision: int) -> None:
        """Begin to carry out a target, which etcd has at `revision`. This is step 3 of the module.

        If the machine has the target's layers already, it reports `APPLIED` at once. If the texts
        cannot be fetched or stored, it reports `POSTPONED`. If the target has changed in etcd
        meanwhile, nothing happens. Otherwise the status becomes `APPLYING`, and `_finish` runs the
        job.
        """
        self._target_taken.set()
        status = self._record.status
        if target.layers == status.layers:
            self._answer_at_once(
                Status(target.serial, State.APPLIED, status.layers, notes=status.notes)
            )
            return
        try:
            for digest in {layer.digest for layer in target.layers}:
                if not self._jobs.has_text(digest):
                    self._jobs.save_text(digest, await texts.fetch(self._host, digest))
            begun = self._record.begin(target, dict(self._host.machine().metadata))
            async with self._writing:
                value = self._encode(begun)
                guard = Guard(self._target_key, revision=revision)
                change = Change(guards=(guard,), puts=((self._status_key, value),))
                self._published = None  # If the commit raises, etcd may have either status.
                if all(await self._store.commit([change])):
                    self._jobs.request(target)
                    record.save(begun, self._jobs)
                    self._record = begun
                    self._published = value
        except StrakeError as error:
            self._answer_at_once(
                Status(target.serial, State.POSTPONED, status.layers, error.message)
            )
        except OSError as error:
            detail = f"cannot store the config: {(error.strerror or '').lower()}"
            self._answer_at_once(Status(target.serial, State.POSTPONED, status.layers, detail))

    async def _finish(self) -> None:
        """Run the job that applies the target, or wait for it, and record its result."""
        result = await self._jobs.apply(self._record.status.serial)
        self._update(self._record.end(result, self._host.machine().metadata))
        self._templates.reload()
        self._target_done.set()
        status = self._record.status
        log.info("config %s%s", status.state, f": {status.detail}" if status.detail else "")
        self._drop_texts()

    def _drop_texts(self) -> None:
        """Delete the stored texts, except the recent ones, which a revert may need."""
        with suppress(OSError):
            self._jobs.keep_texts({digest for digests in self._record.recent for digest in digests})

    def _answer_at_once(self, status: Status) -> None:
        self._update(replace(self._record, status=status))
        self._target_done.set()
        self._drop_texts()

    def _update(self, new: Record) -> None:
        """Replace the record, save it, and have the status published.

        If the disk is full, the saved record stays at `APPLYING`. After a restart, fleetd then
        reads the job's result again, of which there is a copy in /run.
        """
        self._record = new
        self._changed.set()
        try:
            record.save(new, self._jobs)
        except OSError as error:
            log.warning("cannot store the state of the config: %s", error.strerror)
