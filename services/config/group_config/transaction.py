"""Applies the cluster's configs to this machine, and reverts them unless it is healthy afterwards.

fleet gives the machine one config for each group that it is in. Each is a *layer*, and all layers
are merged. They are applied in a cloud-config's order: `bootcmd`, accounts, files, templates,
units, `runcmd`. Before each change, the *undo record* on disk says how to take it back.

A path that a config sets is *held*. The store has four versions of such a path:

    originals  as it would be without any config; this comes back when no config holds the path
    wanted     as the configs want it
    before     as it was before this transaction, for a revert
    live       the real file

On each of the four, `slot(path)` returns the file that contains that version.

For example, the config of role=web changes /etc/app.conf, which app.service names. The transaction
saves the old file, writes the new one, and restarts app.service. If the unit fails, or the machine
loses contact with the cluster, the old file is put back. A unit or a health check that was failing
before does not count against the config.
"""

from __future__ import annotations

import json
import os
import re
import socket
import traceback
from collections.abc import Collection, Iterable, Sequence
from dataclasses import asdict, dataclass, replace

from services.config import addresses, downloads, foreign_networks, sources, userdata
from services.config.apply import once
from services.config.apply.steps import Run
from services.config.desired import Context, DesiredState, Finding, Instance, Level, Script
from services.config.errors import ConfigError
from services.config.group_config import (
    accounts,
    draft,
    file_copies,
    health,
    kernel,
    layers,
    revert,
    rules,
    units,
)
from services.config.group_config.diversion import Diversion
from services.config.group_config.draft import Draft
from services.config.group_config.file_copies import FileCopies
from services.config.group_config.store import Request, Result, State, Store, Undo
from services.config.group_config.system import LONG_TIMEOUT_S, System
from services.config.group_config.templates import resources
from services.config.group_config.templates.render import Renderer
from services.config.group_config.templates.resources import Resource
from services.config.imported_keys import with_imported_keys
from services.config.predict.unit_files import UnitFiles
from services.etcmerge import client as etc
from services.fleet.client import fleet_conf
from services.lib.systemd import systemctl
from services.lib.text.redaction import redact

_MIN_RESERVE = 1 << 20
_JOURNAL = "`journalctl -u strake-cluster-config`"
_NAMES_METADATA = re.compile(r"FLEET_METADATA|fleet\.conf|fleet\.service\.d")
_IN_DROP_IN = re.compile(r"FLEET_METADATA|EnvironmentFile|ExecStart")
"""The words with which a unit file or drop-in of fleet.service may set metadata."""


@dataclass(frozen=True, slots=True)
class _Layer:
    """The parsed config of one group."""

    group: str
    desired: DesiredState
    is_new: bool
    """Whether the machine does not run this text yet."""


def attempt(request: Request, store: Store, system: System, *, in_cluster: bool = True) -> None:
    """Carry out a request, and store the result.

    With `in_cluster=False`, etcd is never contacted: templates are not rendered, and the machine's
    contact with the cluster is not checked.

    Raises:
        OSError: the transaction has failed, and could not be reverted completely.
    """
    # `finish` ends the transaction that has an undo record: it stores the result of a committed
    # transaction, and reverts any other. Here, that is one which was interrupted earlier.
    revert.finish(store, system)
    with system.inhibiting_shutdown():
        transaction = _Transaction(request, store, system, in_cluster=in_cluster)
        if reason := transaction.obstacle():
            store.save_result(Result(request.serial, "postponed", reason))
            return
        try:
            transaction.run()
        # Whatever has gone wrong, the machine must not stay half changed.
        except Exception as error:  # noqa: BLE001
            transaction.fail(error)
        else:
            revert.finish(store, system)


class _Transaction:
    """One attempt to get from the configs in effect (`_old`) to the requested ones (`_new`)."""

    def __init__(self, request: Request, store: Store, system: System, in_cluster: bool) -> None:
        self._store = store
        self._system = system
        self._in_cluster = in_cluster
        self._old = store.state()
        self._new = State(os.urandom(8).hex(), request.serial, request.layers)
        self._undo = Undo(self._new.id, request.serial)
        self._base = Diversion(system.machine, store, self._old.held)
        """The machine as it would be without the cluster's configs."""
        self._wanted = store.wanted(self._new)
        self._renderer = Renderer(store, system, self._wanted)
        self._fetch = layers.downloader(LONG_TIMEOUT_S)

    def obstacle(self) -> str:
        """Return why the transaction must be postponed, or "" if it can run.

        This also notes whether the machine is a healthy etcd member, which it must then remain.
        """
        if self._system.is_stopping():
            return "the machine is shutting down"
        if self._store.free_bytes() < 2 * _MIN_RESERVE:
            return "the machine's disk is full"
        try:
            self._undo.was_member = self._in_cluster and self._system.ask().is_member
        except ConfigError as error:
            return error.message
        return ""

    def run(self) -> None:
        """Apply, judge and commit. After an exception, the caller must call `fail`."""
        parsed = self._parse()
        desired = layers.merge([layer.desired for layer in parsed])
        templates = self._read_templates(desired)
        scripts = self._due_scripts(parsed)
        before = self._begin()  # what was running and failing before any change
        self._run_scripts(script for script in scripts if script.early)
        desired = self._download(desired)
        created_users = self._change_accounts(parsed, desired)
        wanted = draft.build(
            desired, self._base, created_users, [template.dest for template in templates]
        )
        templates = [replace(t, dest=wanted.resolve(t.dest, follow=False)) for t in templates]
        changes = self._stage(wanted, templates)
        actions, watched = self._plan_units(parsed, desired, wanted, changes, before)
        self._undo.concerns_metadata = self._may_set_metadata(desired)
        self._record(changes, templates, includes_all=bool(scripts))

        self._command_units(("stop", *actions.stop), before)
        file_copies.install(changes, self._store.live)
        self._restore_kernel_parameters()
        self._render(templates)
        self._reload(changes)
        for command in actions.commands:
            self._command_units(command, before)
        watch = health.Watch(self._system, before, watched, actions.started)
        if actions.commands and templates:
            # Reloading may send a signal, which would end a program that has only just started.
            self._system.sleep(1)
        self._renderer.reload(templates)
        self._run_scripts(script for script in scripts if not script.early)

        if changes or scripts or actions.commands or actions.stop or templates:
            watch.settle()
        self._new.notes += health.check_again(self._system, before)
        if self._in_cluster:
            self._require_contact()
        self._new.notes += watch.check()
        self._commit()

    def fail(self, error: Exception) -> None:
        """Revert, and store the reason."""
        if isinstance(error, ConfigError):
            reason = error.message
        elif isinstance(error, OSError):
            where = f" {error.filename}" if error.filename else " to the disk"
            reason = f"cannot write{where}: {(error.strerror or '').lower()}"
        else:
            traceback.print_exc()
            reason = f"unexpected {type(error).__name__}: see {_JOURNAL}"
        reason = redact(
            "; ".join(dict.fromkeys((reason, *self._renderer.problems.messages.values())))
        )
        print(f"<3>reverting: {reason}", flush=True)
        # Without an undo record, nothing was changed, and `finish` would store no result.
        if self._store.undo() is None:
            self._store.save_result(Result(self._undo.serial, "failed", reason))
        revert.finish(self._store, self._system, reason=reason)

    def _require_contact(self) -> None:
        health.contact(self._system, as_member=self._undo.was_member)
        if lost := health.lost_paths(self._system, self._undo.reachable):
            raise ConfigError(f"the config cuts the machine off: {'; '.join(lost)}")

    def _commit(self) -> None:
        self._new.notes = list(dict.fromkeys(map(redact, self._new.notes)))
        problems = self._renderer.problems
        self._store.save_template_problems([*problems.messages.values()], retry=problems.retry)
        self._store.commit(self._new)

    def _parse(self) -> list[_Layer]:
        """Parse the requested layers, and note in `_new` the addresses that they use."""
        known = self._system.addresses()
        cmdline = self._store.live.text("/proc/cmdline")
        macs = sources.System().renamed_macs
        generated = foreign_networks.with_generated_macs()
        context = Context(socket.gethostname(), known, cmdline, macs, generated)
        running = {(layer["group"], layer["digest"]) for layer in self._old.layers}
        result = []
        for layer in self._new.layers:
            data = self._store.text(layer)
            parsed = layers.parse(data, context, self._fetch)
            if parsed.errors or parsed.desired is None:
                raise _refusal(layer["group"], parsed.errors)
            decoded = userdata.decode(data)
            # An Ignition config, which is `first_boot_only`, has no variables.
            if not parsed.desired.first_boot_only:
                texts = [part.text for part in (decoded, *decoded.parts)]
                self._new.addresses |= {name: known.get(name, "") for name in _variables_in(texts)}
            is_new = (layer["group"], layer["digest"]) not in running
            result.append(_Layer(layer["group"], parsed.desired, is_new))
            self._new.notes += (remark.text for remark in rules.remarks(parsed.desired) if is_new)
        unknown = (name for name, address in self._new.addresses.items() if not address)
        self._new.notes += (
            f"${name} is unknown on this machine, so it is empty" for name in unknown
        )
        return result

    def _read_templates(self, desired: DesiredState) -> list[Resource]:
        templates, notices = resources.read(desired.files)
        for notice in notices:
            if notice.level is Level.ERROR:
                raise ConfigError(notice.text)
        self._new.watched = sorted({key for template in templates for key in template.keys})
        return templates

    def _due_scripts(self, parsed: Sequence[_Layer]) -> list[Script]:
        """Return the scripts whose commands differ from those of the config in effect.

        All scripts are noted in `_new`, so that the next transaction can compare them.
        """
        instance = Instance(addresses=tuple(filter(None, self._new.addresses.values())))
        due = []
        for layer in parsed:
            for script in layer.desired.scripts:
                texts = (layer.group, script.name, *(command.text for command in script.commands))
                self._new.scripts.append(once.fingerprint(texts, instance))
                if self._new.scripts[-1] not in self._old.scripts:
                    due.append(script)
                if script.early:
                    self._new.bootcmd.append([asdict(command) for command in script.commands])
                else:
                    self._new.keeps_edits = True  # `runcmd` may edit the config's files.
        return due

    def _begin(self) -> health.Baseline:
        """Examine the machine, and start the undo record."""
        before = health.Baseline(health.failing_checks(self._system))
        self._add_to_baseline((*health.ESSENTIAL_UNITS, *self._old.running), before)
        self._undo.firewall = kernel.firewall(self._system)
        self._undo.reachable = health.working_paths(self._system) if self._in_cluster else []
        self._store.save_undo(self._undo)
        self._store.reserve(_MIN_RESERVE)
        if note := etc.snapshot("config", self._store.root):
            self._new.notes.append(note)
        return before

    def _add_to_baseline(self, names: Iterable[str], before: health.Baseline) -> None:
        """Note the present state of units in `before`, and the running ones in the undo record."""
        states = self._system.units(name for name in names if name not in before.units)
        before.units.update(states)
        before.failing_units.update(health.failing_units(states, self._system.now()))
        self._undo.running += (name for name, state in states.items() if units.is_running(state))

    def _run_scripts(self, scripts: Iterable[Script]) -> None:
        for script in scripts:
            if failures := self._system.run_script(script):
                raise ConfigError(failures[0])

    def _download(self, desired: DesiredState) -> DesiredState:
        users = []
        problems = []
        for user in desired.users:
            user, failures = with_imported_keys(user, self._fetch, self._base, draft.KEYS)
            users.append(user)
            problems += failures
        desired = replace(desired, users=tuple(users))
        fetched = downloads.resolve(desired, self._fetch, self._base, downloads.memory_limit())
        problems += fetched.problems
        if problems:
            raise ConfigError(problems[0])
        self._new.notes += fetched.notes
        return fetched.desired

    def _change_accounts(self, parsed: Sequence[_Layer], desired: DesiredState) -> list[str]:
        """Change the accounts, unless the configs say the same about them as last time.

        Return the users that exist only because of the configs.
        """

        def run(step: Run) -> None:
            for argv, stdin in step.processes():
                if failure := self._system.run(argv, stdin=stdin).failure:
                    raise ConfigError(f"{argv[0]} {failure}: see {_JOURNAL}")

        states = [layer.desired for layer in parsed]
        machine = self._system.machine
        record = accounts.Record(**self._old.accounts)
        if accounts.fingerprints(states) != record.fingerprints:
            self._undo.homes = accounts.new_homes(desired, machine)
            self._back_up(accounts.FILES)
            record = accounts.converge(states, record, machine, run)
        self._new.accounts = asdict(record)
        return record.users

    def _stage(self, wanted: Draft, templates: Sequence[Resource]) -> dict[str, FileCopies]:
        """Store the wanted and the original copy of each held path.

        Return each path that has to change, mapped to the version that it gets: `originals` or the
        new `wanted`.
        """
        store = self._store
        previous = self._store.wanted(self._old)
        self._new.held = sorted(wanted.held)
        self._new.templates = list(map(asdict, templates))
        self._new.notes += wanted.notes
        wanted.save(self._wanted)
        for path in wanted.held.difference(self._old.held):
            file_copies.copy(store.live.slot(path), store.originals.slot(path))
        # A template that stays keeps its last output until it is rendered again.
        for path in {old["dest"] for old in self._old.templates} & {t.dest for t in templates}:
            if previous.slot(path).exists():
                file_copies.copy(previous.slot(path), self._wanted.slot(path))
        # A path gets its original back, unless the new configs hold it too.
        sources = dict.fromkeys(self._old.held, store.originals)
        for path in wanted.held:
            sources[path] = self._wanted
            slot = self._wanted.slot(path)
            is_unchanged = path in self._old.held and file_copies.same(previous.slot(path), slot)
            live = store.live.slot(path)
            if is_unchanged and file_copies.may_differ(slot, live, self._new.keeps_edits):
                # The configs want the same for this path as last time, so two kinds of changes on
                # the machine stay. A directory stays as it is, because a service may have taken it
                # over. A file stays if a config has `runcmd`, which may have edited that file.
                del sources[path]
        return {
            path: source
            for path, source in sources.items()
            if not file_copies.same(source.slot(path), store.live.slot(path))
        }

    def _may_set_metadata(self, desired: DesiredState) -> bool:
        """Return whether a script, or a file of a new or old config, may set fleet metadata.

        Metadata decides which groups a machine is in, and a config must not put its machine into a
        group. Suppose that `role=db` appears in the machine's own metadata during the transaction.
        If the result is True, the config may have set it, so it does not put the machine into a
        group. If the result is False, the machine's owner must have set it, so it does.
        """
        commands = (command.text for script in desired.scripts for command in script.commands)
        if any(map(_NAMES_METADATA.search, commands)):
            return True
        configs = ((self._wanted, self._new), (self._store.wanted(self._old), self._old))
        for copies, state in configs:
            for path in state.held:
                pattern = _IN_DROP_IN if "/fleet.service" in path else _NAMES_METADATA
                if path == str(fleet_conf.PATH) or pattern.search(copies.text(path)):
                    return True
        return False

    def _plan_units(
        self,
        parsed: Sequence[_Layer],
        desired: DesiredState,
        wanted: Draft,
        changes: Collection[str],
        before: health.Baseline,
    ) -> tuple[units.Actions, list[str]]:
        """Return what to do with units, and which of them to watch afterwards.

        Each unit that may be affected is added to the baseline `before`. `_new` notes what the
        configs want of each unit, and whether it ran before any config named it.
        """
        old = self._old
        new = self._new
        files = UnitFiles(wanted)
        wanted_units = units.wanted_units(desired, wanted, self._system)
        edited = {path for path in changes if not file_copies.is_directory(self._wanted.slot(path))}
        changed = units.affected(
            edited, wanted_units.running, wanted, self._store.live, self._system
        )
        named = (*wanted_units.running, *wanted_units.stopped)
        self._add_to_baseline(
            (*named, *wanted_units.commands, *changed, *old.original_units), before
        )
        self._add_to_baseline(_triggered_units(before), before)
        gone = [name for name in changed if not files.exists(name) or files.is_masked(name)]
        commanded = _commanded_units(parsed, files)
        actions = units.actions(old, wanted_units, changed, gone, commanded, before.units)
        new.running = wanted_units.running
        new.stopped = wanted_units.stopped
        new.commands = [[verb, name] for name, verb in wanted_units.commands.items()]
        new.original_units = {
            name: old.original_units.get(name, units.is_running(before.units[name]))
            for name in named
        }
        new.notes += (*wanted_units.notes, *actions.notes)
        wanted_or_running_before = (*old.running, *self._undo.running)
        self._undo.added = [name for name in new.running if name not in wanted_or_running_before]
        watched = (*health.ESSENTIAL_UNITS, *wanted_units.running, *actions.started)
        return actions, [name for name in watched if name not in actions.stop]

    def _record(
        self, changes: Collection[str], templates: Sequence[Resource], *, includes_all: bool
    ) -> None:
        """Complete the undo record with the kernel parameters and the files that may change.

        Those files are `changes` and the outputs of the templates. With `includes_all`, every held
        path is saved, because a script is about to run and may edit any of them.
        """
        names = list(kernel.parameters(self._new.held, self._wanted))
        self._undo.kernel = kernel.read((*names, *self._old.original_kernel), self._store.live)
        # A parameter's original value is its present one, unless an earlier config has set it.
        known = self._undo.kernel | self._old.original_kernel
        self._new.original_kernel = {name: known[name] for name in names if name in known}
        others = self._new.held if includes_all else [template.dest for template in templates]
        self._back_up((*changes, *others))

    def _back_up(self, paths: Iterable[str]) -> None:
        """Copy paths to `before`, and reserve the disk space that a revert would need."""
        store = self._store
        for path in sorted(set(paths).difference(self._undo.paths)):
            file_copies.copy(store.live.slot(path), store.before.slot(path))
            self._undo.paths.append(path)
        sizes = (slot.lstat().st_size for slot in store.before.directory.glob("*"))
        store.reserve(_MIN_RESERVE + sum(sizes) + len(json.dumps(asdict(self._new))))
        store.save_undo(self._undo)

    def _restore_kernel_parameters(self) -> None:
        """Give the kernel parameters that no config sets any more their original values."""
        originals = self._old.original_kernel
        kept = self._new.original_kernel
        released = {name: value for name, value in originals.items() if name not in kept}
        self._new.notes += kernel.write(released, self._store.live)

    def _render(self, templates: Sequence[Resource]) -> None:
        """Render the templates, and raise ConfigError if the output of a new one fails its check.

        A template that the previous config had too does not fail the transaction, since this change
        of the config did not cause its problem.
        """
        if templates and self._in_cluster:
            self._renderer.render(templates, health.contact(self._system, self._new.watched).keys)
        problems = self._renderer.problems
        for template in templates:
            if template.dest in problems.rejected and asdict(template) not in self._old.templates:
                raise ConfigError(problems.messages[template.dest])

    def _reload(self, changes: Collection[str]) -> None:
        for command in units.reload_commands(changes):
            if failure := self._system.run(command).failure:
                self._new.notes.append(f"`{' '.join(command)}` {failure}")

    def _command_units(self, command: Sequence[str], before: health.Baseline) -> None:
        """Run a systemctl command, given as a verb and units. Raise ConfigError if it fails.

        A failure is tolerated if the verb is `stop`, or if each unit that did not become active was
        already failing before the transaction.
        """
        verb, *names = command
        if not names:
            return
        self._undo.touched += names
        self._store.save_undo(self._undo)
        self._system.run(systemctl.unit_command("reset-failed", *names), quiet=True)
        failure = self._system.run(systemctl.unit_command(verb, *names), LONG_TIMEOUT_S).failure
        if not failure or verb == "stop":
            return
        states = self._system.units(names)
        # systemctl does not say which unit has failed. Suspect those that are not active, or else
        # all, and name one with a known problem if there is any.
        suspects = [name for name in names if states[name]["ActiveState"] != "active"] or names
        problems = health.failing_units(states, self._system.now())
        for name in sorted(suspects, key=lambda name: name not in problems):
            if name not in before.failing_units:
                if states[name]["LoadState"] == "not-found":
                    raise ConfigError(f"{name} does not exist")
                problem = problems.get(name, f"cannot {verb} {name}: systemctl {failure}")
                raise ConfigError(f"{problem}: see `journalctl -u {name}`")


def _refusal(group: str, errors: Iterable[Finding]) -> ConfigError:
    """Return the error for a config that cannot be parsed.

    The reason goes to the cluster, and a parser's message may quote a secret from the config. So
    the reason normally gives only the line of the first error. But if a setting is refused because
    it can erase disks, that error is reported with its text, which is fixed and has no secret.
    """
    first = min(errors, key=lambda finding: rules.DISKS not in finding.text)
    how = first.text if rules.DISKS in first.text else "`strakectl config check` says why"
    return ConfigError(f"{group} is refused at line {first.line}: {how}")


def _variables_in(texts: Sequence[str]) -> list[str]:
    """Return the names of the address variables, such as $private_ipv4, that the texts use."""
    return [name for name in addresses.NAMES if any(f"${name}" in text for text in texts)]


def _triggered_units(before: health.Baseline) -> list[str]:
    """Return the units that those of a baseline start, such as the service of a timer."""
    return [name for state in before.units.values() for name in state.get("Triggers", "").split()]


def _commanded_units(parsed: Sequence[_Layer], files: UnitFiles) -> set[str]:
    """Return the units whose `command:` runs now, which it does only if their own layer is new."""
    of_new_layers = (unit for layer in parsed if layer.is_new for unit in layer.desired.units)
    return {files.real_name(unit.name) for unit in of_new_layers if unit.command}
