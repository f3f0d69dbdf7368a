"""Deploy to a fleet cluster, for `gear deploy --fleet`.

Each instance of a container, such as web-1, becomes one fleet unit. fleet chooses its machine, and
a link finds its target through DNS. The deployment's *record* has its current and previous version,
and is stored in one more unit. The record also *claims* the units that belong to the deployment but
not to its current version, such as those that a killed run has left behind. The rules are:

1. New units are claimed before they are created, so that the next run can clean up.
2. Units are created or replaced in start order, and each must become healthy before the next.
3. Unwanted units are deleted last, except for those in the way; see `_early_deletions`.
4. If a step fails, all steps that have begun are undone.
5. But a unit that can write data is not stopped just because it is slow: it may be migrating a
   database. Nothing is undone then, and the error is `Slow`.

For example, a file changes the images of db-1, which has a volume, and of web-1, which links to it.
If the new web-1 exits, both get their old units back. If the new db-1 still runs at the timeout,
but is not healthy, it keeps running, and web-1 stays as it was.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from types import MappingProxyType
from typing import NamedTuple

from services.containers.api.errors import ApiError, Conflict, Invalid, Slow
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Progress
from services.containers.deploy import fleet_unit, placement, plan, wiring
from services.containers.deploy import record as records
from services.containers.deploy.description import Description
from services.containers.deploy.fleet_cluster import FleetCluster
from services.containers.deploy.plan import Action
from services.containers.deploy.record import Record, Revision
from services.containers.deploy.request import (
    DEFAULT_TIMEOUT_S,
    DeployRequest,
    Report,
    explain_rollback,
    explain_slow,
)
from services.containers.deploy.result import FLEET
from services.containers.model import data_rules
from services.containers.model.data_rules import Contents, Facts
from services.containers.model.environment import Variables
from services.fleet.client import FleetError, Unit, normalized, unit_variables
from services.lib.errors import StrakeError

_MAX_UNIT_BYTES = 1_400_000
"""fleet stores a unit with one request to etcd, whose default limit is 1.5 MiB."""


class _Step(NamedTuple):
    """What happens to one instance. `text` is its new unit file."""

    action: Action
    id: str
    text: str = ""
    variables_id: str = ""
    variables: Variables = MappingProxyType({})

    @property
    def unit(self) -> str:
        return fleet_unit.name_of(self.id)

    def summary(self) -> dict[str, object]:
        return {"Action": self.action.value, "Id": self.id, "On": FLEET, "Changes": []}


def deploy(request: DeployRequest, say: Progress, cluster: FleetCluster | None = None) -> Report:
    """Carry out a request. On any error but `Slow`, the cluster gets back its earlier units."""
    if request.description.is_project:
        raise Invalid("--fleet supports neither Compose files nor OneHost", "name a host instead")
    request = replace(request, timeout=request.timeout or DEFAULT_TIMEOUT_S)
    cluster = cluster or FleetCluster()
    units = cluster.units()
    record = _find_record(request, units, cluster)
    wanted = _placed(request.target(record), record, units, cluster.machine_count())
    has_links = any(component.links for component in wanted.components.values())
    before = _deployed(record, units, cluster)
    steps = _steps(wanted, before, units, cluster.domain() if has_links else "")
    if not request.remove:
        _check_size(wanted, record)
    for facts in _renamed_volumes(wanted, record.deployed):
        data_rules.enforce(facts, request.overrides)
    if not request.dry_run:
        _roll_out(cluster, request, record, wanted, steps, units, before, say)
    return Report(
        wanted,
        [step.summary() for step in steps],
        [*request.warnings, *request.ignored_images(record)],
    )


def _deployed(record: Record, units: Mapping[str, Unit], cluster: FleetCluster) -> dict[str, _Step]:
    """Return, for each instance that the cluster has, the step that would restore it."""
    steps = {}
    for _, instance in record.containers:
        name = fleet_unit.name_of(instance)
        if unit := units.get(name):
            values = cluster.variables(name, unit.variables_id) if unit.variables_id else None
            steps[instance] = _Step(
                Action.UPDATE, instance, unit.text, unit.variables_id, values or {}
            )
    return steps


def _read_record(name: str, unit: Unit, cluster: FleetCluster) -> Record:
    text = unit.text
    if variables_id := fleet_unit.referenced_id(text):
        text = (cluster.variables(name, variables_id) or {}).get(fleet_unit.RECORD, "")
    return fleet_unit.read_record(name, text)


def _put_record(record: Record, cluster: FleetCluster) -> None:
    name = fleet_unit.record_name(record.name)
    text = fleet_unit.record_text(record)
    if fleet_unit.has_variables(record):
        variables_id = unit_variables.new_id()
        cluster.put_variables(name, variables_id, {fleet_unit.RECORD: text})
        text = fleet_unit.record_reference(record, variables_id)
    cluster.put(name, text)


def _find_record(
    request: DeployRequest, units: Mapping[str, Unit], cluster: FleetCluster
) -> Record:
    """Return the record of the deployment that the request means, or a new record."""
    stored = []
    for unit_name, unit in units.items():
        if name := fleet_unit.deployment_of(unit_name):
            stored.append(Record(name))
            with suppress(ApiError):  # A damaged record must not block other deployments.
                stored[-1] = _read_record(unit_name, unit, cluster)
    # These are the deployments that still have at least one unit in the cluster.
    alive = {
        record.name
        for record in stored
        if any(fleet_unit.name_of(instance) in units for _, instance in record.containers)
    }
    name = records.find_name(request.description, request.file_name, stored, alive, request.origin)
    if (unit_name := fleet_unit.record_name(name)) in units:
        return _read_record(unit_name, units[unit_name], cluster)
    return Record(name)


def _placed(
    wanted: Description, record: Record, units: Mapping[str, Unit], machines: int
) -> Description:
    """Return the description with its instances, their external ports and their link addresses.

    fleet never puts two units with the same external port on one machine. So where gear chooses a
    port, it takes one that no unit in the cluster has. A port that the file fixes may be shared,
    but by no more units than there are `machines`. Otherwise, this raises Conflict.
    """
    if elsewhere := [instance for instance in wanted.instances if instance.on not in ("", FLEET)]:
        message = f"the file puts {elsewhere[0].id} on {elsewhere[0].on}, but fleet places units"
        raise Invalid(message, "remove its Instances")
    # `record.containers` has a (machine, instance) pair for each current or claimed instance.
    own = {fleet_unit.name_of(name): name for _, name in record.containers}
    # This maps each port to the instance that has it, or to "" if a unit of somebody else has it.
    taken = {port: own.get(name, "") for name, unit in units.items() for port in unit.ports}
    sites = {FLEET: placement.Site("the cluster", taken, is_cluster=True)}
    wanted = placement.choose_instances(wanted, record.deployed.instances, sites)
    wanted = replace(
        wanted, instances=tuple(replace(instance, on=FLEET) for instance in wanted.instances)
    )
    wanted = wiring.assign_addresses(placement.assign_ports(wanted, sites))
    others = [unit for name, unit in units.items() if name not in own]
    _check_shared_ports(wanted, others, machines)
    return wanted


def _check_shared_ports(wanted: Description, others: Sequence[Unit], machines: int) -> None:
    reserved = [port for unit in others if unit.desired_state != "inactive" for port in unit.ports]
    for instance in wanted.instances:
        for port in instance.ports:
            reserved.append(port.external)
            if reserved.count(port.external) > machines:
                message = f"no machine is left for {instance.id}: port {port.external} is taken"
                raise Conflict(message, "add a machine, or set External to 0")


def _check_size(wanted: Description, record: Record) -> None:
    """Refuse a version that the cluster could not store, now or at its next update.

    A record has two versions. Now they are the deployed and the new one. At the next update, they
    are the new one and its successor, which is assumed to be as large.
    """
    new = Revision(wanted)
    for previous in (record.current, new):
        text = fleet_unit.record_text(replace(record, current=new, previous=previous))
        if len(text) > _MAX_UNIT_BYTES:
            raise Conflict(
                f"two versions of {record.name} take {len(text)} bytes, but fleet can store"
                f" {_MAX_UNIT_BYTES}",
                "put large variables into a volume, or split the deployment",
            )


def _renamed_volumes(wanted: Description, deployed: Description) -> Iterator[Facts]:
    """Yield the facts about each instance that seems to lose its data by being renamed.

    For example, db-1 goes away and postgres-1 is new, and both have a writable volume at /data.
    fleet may put postgres-1 on any machine, away from the data of db-1. `data_rules` refuses such
    `Facts` unless the user passes `--allow-empty`.
    """

    def written(description: Description, others: Description) -> dict[str, str]:
        """Map each writable path to its instance, for the instances that `others` lacks."""
        ids = {instance.id for instance in others.instances}
        return {
            volume.path: instance.id
            for instance in description.instances
            for volume in description.components[instance.component].template.volumes
            if instance.id not in ids and not volume.read_only
        }

    old = written(deployed, wanted)
    new = written(wanted, deployed)
    for path in sorted(old.keys() & new.keys()):
        yield Facts(
            container=new[path],
            place=f"its own {path}",
            contents=Contents(),
            earlier_place=f"{path} of {old[path]}",
            remedy="keep the container's name",
        )


def _steps(
    wanted: Description, before: Mapping[str, _Step], units: Mapping[str, Unit], domain: str
) -> list[_Step]:
    """Return a step for each instance, in start order, and then the deletions.

    `before` is the result of `_deployed`, and `domain` is the cluster's DNS domain, for links.
    """
    used_uids = {fleet_unit.first_uid(unit.text) for unit in units.values()}
    free_uids = (uid for uid in fleet_unit.FIRST_UIDS if uid not in used_uids)
    steps = []
    for name in wanted.start_order():
        for instance in wanted.instances_of(name):
            unit_name = fleet_unit.name_of(instance.id)
            old = units.get(unit_name)
            if old and instance.id not in before:
                message = f"the cluster has a unit {unit_name} that is not in the deployment"
                raise Conflict(message, "destroy it, or set an IdPrefix in the file")
            # The lambda gives the host and port to which a link leads. The host is a DNS name with
            # an SRV entry. The port is given as 0, because the SRV entry has the real port.
            container, variables = plan.definition(
                wanted,
                instance,
                lambda _, to, port: (fleet_unit.service_record(to, port, domain), 0),
            )
            if container.isolate:
                # An isolated unit keeps its range of UIDs. A new one gets the first free range.
                old_uid = fleet_unit.first_uid(old.text) if old else 0
                container = replace(container, first_uid=old_uid or next(free_uids))
            variables_id = _variables_id(variables, before.get(instance.id))
            component = wanted.components[name]
            text = fleet_unit.text(wanted, component, container, variables_id, variables)
            text = normalized(unit_name, text)
            steps.append(_Step(_action(old, text), instance.id, text, variables_id, variables))
    gone = before.keys() - {instance.id for instance in wanted.instances}
    return steps + [_Step(Action.DELETE, name) for name in sorted(gone)]


def _variables_id(variables: Variables, last: _Step | None) -> str:
    """Return the last ID if the values are the same, so that the unit file stays the same."""
    if last and last.variables == variables:
        return last.variables_id
    return unit_variables.new_id()


def _action(old: Unit | None, text: str) -> Action:
    if not old:
        return Action.CREATE
    if old.text != text:
        return Action.UPDATE
    return Action.KEEP if old.is_up else Action.START


def _early_deletions(
    wanted: Description, steps: Sequence[_Step], units: Mapping[str, Unit]
) -> list[_Step]:
    """Return the deletions that must happen before any unit is created or replaced.

    An unwanted unit is in the way in two cases. Suppose that the file renames db to postgres:

    - db-1 reserves a port that postgres-1 needs.
    - db-1 and postgres-1 both have a writable volume, which `SINGLE_WRITER` marks in their unit
      files. That may be the same data, so the two must not run at the same time.
    """
    needed_ports = {port.external for instance in wanted.instances for port in instance.ports}
    deletions = [step for step in steps if step.action is Action.DELETE]
    early = [step for step in deletions if not needed_ports.isdisjoint(units[step.unit].ports)]
    creates_writer = any(
        step.action is Action.CREATE and fleet_unit.SINGLE_WRITER in step.text for step in steps
    )
    if creates_writer:
        early += [
            step
            for step in deletions
            if step not in early and fleet_unit.SINGLE_WRITER in units[step.unit].text
        ]
    return early


def _roll_out(
    cluster: FleetCluster,
    request: DeployRequest,
    record: Record,
    wanted: Description,
    steps: Sequence[_Step],
    units: Mapping[str, Unit],
    before: Mapping[str, _Step],
    say: Progress,
) -> None:
    """Apply the steps and save the record, by the rules at the top of this module.

    `units` are the cluster's units before the run, and `after` is the record once it has succeeded.
    """

    def save(version: Record) -> None:
        """Store the record, or destroy its unit if the deployment has no other units left."""
        if version.current or version.claims:
            _put_record(replace(version, serial=record.serial + 1), cluster)
        else:
            cluster.destroy([fleet_unit.record_name(record.name)], request.timeout)

    deletions = [step for step in steps if step.action is Action.DELETE]
    early_deletions = _early_deletions(wanted, steps, units)
    changes = [step for step in steps if step.action not in (Action.KEEP, Action.DELETE)]
    claims = frozenset((FLEET, step.id) for step in steps)
    after = _record_after(request, record, wanted, deletions)
    # A cluster that cannot take the variables refuses them here, before anything has changed.
    for step in changes:
        _put_variables(cluster, step)
    begun: list[_Step] = []
    try:
        if not claims <= record.containers:  # Rule 1: some of the units are new.
            save(replace(record, claims=record.claims | claims))
        for step in (*early_deletions, *changes):
            say(plan.describe(step.summary()))
            begun.append(step)
            _apply(cluster, step, request.timeout)
        if after != record:
            save(after)
    except Slow as error:
        # The slow unit keeps running, so the new version is saved as the current one. `--rollback`
        # then returns to the version from before this run.
        with uninterrupted():
            save(after)
        has_changed = any(step.action is not Action.START for step in begun)
        raise explain_slow(error, request, after, has_changed=has_changed) from None
    except BaseException as error:
        # If a step cannot be undone, the claims stay stored, so that the next run can clean up.
        with uninterrupted():
            failures = _undo(cluster, begun, units, before, request.timeout, say)
            if not failures:
                with suppress(FleetError):
                    save(record)
        if begun:
            explain_rollback(error, failures)
        raise
    for step in deletions:
        if step not in early_deletions:
            say(plan.describe(step.summary()))
            _apply(cluster, step, request.timeout)
    if deletions:
        save(replace(after, claims=frozenset()))


def _record_after(
    request: DeployRequest, record: Record, wanted: Description, deletions: Sequence[_Step]
) -> Record:
    # The unwanted units stay claimed until they have been deleted, at the end of the run.
    after = replace(record, claims=frozenset((FLEET, step.id) for step in deletions))
    if not request.rollback:
        after = replace(after, origin=request.origin)
    return replace(after, current=None) if request.remove else after.advanced(Revision(wanted))


def _apply(cluster: FleetCluster, step: _Step, timeout: float) -> None:
    """Carry out one step, and add the unit's own error to a failure.

    If Ctrl-C arrives while a unit that can write data is starting, this raises Slow, so that the
    unit is not stopped.
    """
    if step.action is Action.DELETE:
        cluster.destroy([step.unit], timeout)
        return
    try:
        _start(cluster, step, timeout)
    except KeyboardInterrupt:
        _raise_if_writer_starts(cluster, step)
        raise
    except FleetError as error:
        if step.action is not Action.CREATE:
            raise
        # The undo will destroy a new unit, and `fleetctl journal` cannot find it after that. So its
        # last error is read now.
        lines = cluster.journal(step.unit)
        if causes := [line for line in lines if line.lower().startswith("error: ")]:
            raise FleetError(f"{step.id} did not start: {causes[-1][len('error: ') :]}") from error
        error.hint = f"see `journalctl -u {step.unit}` on that machine" if lines else ""
        raise


def _raise_if_writer_starts(cluster: FleetCluster, step: _Step) -> None:
    with uninterrupted(), suppress(FleetError):
        if fleet_unit.can_write_data(step.text) and cluster.is_starting(step.unit, step.text):
            fact = f"{step.unit} is not healthy yet, and keeps running"
            raise Slow(f"{fact}: the command was interrupted") from None


def _start(cluster: FleetCluster, step: _Step, timeout: float) -> None:
    """Run a unit, and wait until it is healthy.

    Normally, `cluster.start` does both. But if a new version is not healthy at the timeout, fleet
    then puts the old version back, which rule 5 forbids for a unit that can write data. Such a unit
    is updated with `put`, which only stores it. If it still runs at the timeout, but is not
    healthy, `await_healthy` raises Slow.
    """
    deadline = time.monotonic() + timeout
    _put_variables(cluster, step)  # Those stored before the first step may have expired.
    if not fleet_unit.can_write_data(step.text):
        cluster.start(step.unit, step.text, timeout)
    elif step.action is Action.UPDATE:
        cluster.put(step.unit, step.text, "launched")
        cluster.await_healthy(step.unit, step.text, deadline)
    else:
        # The unit is new or unchanged, so fleet has no old version to put back.
        try:
            cluster.start(step.unit, step.text, timeout)
        except FleetError:
            if not cluster.is_starting(step.unit, step.text):
                raise
            cluster.await_healthy(step.unit, step.text, deadline)


def _put_variables(cluster: FleetCluster, step: _Step) -> None:
    """Store a step's variables. fleet deletes them again if no unit uses them for some minutes."""
    if step.variables:
        cluster.put_variables(step.unit, step.variables_id, step.variables)


def _undo(
    cluster: FleetCluster,
    begun: Sequence[_Step],
    units: Mapping[str, Unit],
    before: Mapping[str, _Step],
    timeout: float,
    say: Progress,
) -> list[StrakeError]:
    """Destroy the new units, and then restore the old ones in start order."""
    failures: list[StrakeError] = []
    created = [step for step in begun if step.unit not in units]
    existed = [step for step in begun if step.unit in units]
    for step in (*created, *existed):
        old = units.get(step.unit)
        say(f"undo: {'restore' if old else 'delete'} {step.id}")
        try:
            if not old:
                cluster.destroy([step.unit], timeout)
            elif old.is_up:
                _start(cluster, before[step.id], timeout)
            else:
                _put_variables(cluster, before[step.id])
                cluster.put(step.unit, old.text, old.desired_state)
        except (FleetError, Slow) as error:
            failures.append(error)
    return failures
