"""Applies platform metadata and user data, and reports the result.

Metadata (hostname, SSH keys, network) is applied even if the user data fails. There are two kinds
of config:

- A *first-boot* config, in Ignition or Butane, is applied once, and all or nothing.
- A *recurring* config, which is a cloud-config or a script, is applied at every boot, best effort.

The SSH keys of `core` are installed even if their config is rejected, so that the owner can log in
and find out why. A `KeyStore` is the directory that gets a config's keys. With `prune`, keys that
the config no longer lists are removed from it. The store `MANUAL` is used when the owner applies a
config by hand, so `keys != MANUAL` means that the config is being applied at boot.

For example, a Butane config has kernel arguments and a remote file. On the first boot,
`apply_user_data` only stores the arguments, and sets `reboot_reasons`. After the reboot, it
downloads the file, applies the config, and records that. Later boots skip the config.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from services.config import addresses, afterburn, downloads, early_network, foreign_networks
from services.config.apply import (
    first_boot,
    mirrored_disk,
    nodes,
    record,
    scripts,
    separate_var,
    system_disk,
    wipes,
)
from services.config.apply.accounts import EVERY_BOOT, FIRST_BOOT, MANUAL, KeyStore
from services.config.apply.perform import perform
from services.config.apply.plan import plan
from services.config.apply.record import Outcome, Report
from services.config.apply.steps import Remove, Run, Step, Write
from services.config.desired import (
    DEFAULT_USER,
    Context,
    DesiredState,
    File,
    Instance,
    Level,
    ParseResult,
    Remote,
    User,
)
from services.config.downloads import Fetch
from services.config.encryption import state as encryption
from services.config.errors import ConfigError
from services.config.group_config import diversion
from services.config.group_config.diversion import Diversion
from services.config.group_config.store import State, Store
from services.config.hostnames import HOSTNAME
from services.config.imported_keys import with_imported_keys
from services.config.kernel import loader
from services.config.machine import MachineView
from services.config.predict import intent
from services.config.progress import Stage
from services.config.read import is_first_boot_only, merge_states, read
from services.config.sources.metadata import Metadata
from services.config.sources.system import System
from services.etcmerge import client as etc
from services.lib.text.redaction import redact

PLATFORM_HOSTNAME = "/var/lib/strake/config/hostname"
"""The last hostname from the platform.

A different /etc/hostname was set by the user and is kept.
"""
MOTD = "/run/motd.d/55-config"

_PLATFORM_KEYS = KeyStore("platform")
_KEEP_KEYS = replace(_PLATFORM_KEYS, prune=False)


@dataclass(frozen=True, slots=True, eq=False)
class _Input:
    """The vendor data or the user data, parsed."""

    data: bytes
    parsed: ParseResult


def _refuse_download(remote: Remote) -> bytes:
    raise ConfigError("not downloaded")


def _provided(metadata: Metadata) -> list[bytes]:
    return [data for data in (metadata.vendor_data, metadata.user_data) if data]


def _outcomes(
    metadata: Metadata, results: Mapping[bytes, Outcome], *, was_applied: bool
) -> list[Outcome]:
    """Return an outcome for each config. `results` has those that this boot has applied.

    If a datasource has failed and no user data was found, the user data may have been missed. That
    adds a failure, unless a first-boot config was applied on an earlier boot (`was_applied`).
    """
    outcomes = [results.get(data, Outcome.APPLIED_EARLIER) for data in _provided(metadata)]
    if not (metadata.complete or metadata.user_data):
        outcomes.append(Outcome.APPLIED_EARLIER if was_applied else Outcome.FAILED)
    return outcomes


class Provisioner:
    """One provisioning run on the machine under `root`.

    Problems are not raised. They are passed to `log` and collected in `report`.

    Args:
        publish: gets an interim report before a wait that can be long.
        allow_growth: lets the STATE partition grow into the free space of the system disk. It is
            called once it is known that no config wants that space for partitions of its own.
        announce: gets a line about the progress, which every user of the machine may read.
    """

    def __init__(
        self,
        machine: MachineView,
        log: Callable[[str], object],
        cmdline: str = "",
        root: Path = Path("/"),
        publish: Callable[[Report], object] = lambda _: None,
        allow_growth: Callable[[], object] = lambda: None,
        announce: Callable[[Stage, str], object] = lambda _stage, _text: None,
    ) -> None:
        self._announce = announce
        self._is_boot = True
        self._network_copies: set[str] = set()
        self._allow_growth = allow_growth
        self._machine = machine
        self._log = log
        self._cmdline = cmdline
        self._root = root
        self._publish = publish
        self._commands: list[Run] = []
        self._recurring = DesiredState()
        """The scripts of the recurring configs, for `run_commands`."""
        self._instance = Instance()
        self._ends_adoption = False
        """Whether to remove the marker `record.ADOPTED` after the commands.

        The marker says that a release without `runcmd` has provisioned the machine. The machine is
        in use, so once-per-instance commands are skipped while the marker exists.
        """
        self._rescue_keys: Callable[[], object] = lambda: None
        """Installs the SSH keys early. It is called once, if a download has to wait."""
        self._keeps_environment = True
        """Whether `apply_metadata` must not write the machine's addresses to /etc/environment.

        It may write them only after a recurring config has been read that does not replace that
        file. A machine without user data counts as having an empty recurring config.
        """
        self.report = Report()
        self.reboot_reasons: list[str] = []
        """Why the machine must reboot before the user data can be applied: "encrypt STATE"."""

    def apply_metadata(self, metadata: Metadata, *, final: bool = False) -> None:
        """Apply the hostname, SSH keys and network configuration.

        `final` means that all datasources have been queried and the addresses are known.
        """
        self.report = replace(self.report, platform=metadata.platform)
        self._instance = Instance(
            metadata.instance_id,
            tuple(metadata.addresses.values()),
            adopted=self._machine.node(str(record.ADOPTED)) is not None,
        )
        if metadata.complete:
            self._note(metadata.notes)
        else:  # A datasource has failed, and the notes say how.
            self.fail(metadata.notes)
        owner = User(DEFAULT_USER, keys=metadata.keys)
        states = [
            DesiredState(users=(owner,), files=metadata.files),
            self._hostname(metadata.hostname),
        ]
        if final:
            states.append(DesiredState(files=afterburn.files(metadata)))
            environment = addresses.environment(metadata.addresses)
            if environment and not self._keeps_environment:
                states.append(DesiredState(env_files=(environment,)))
        # Do not remove keys just because the metadata service did not respond.
        self._apply(
            merge_states(states), replace(_PLATFORM_KEYS, prune=final and metadata.complete)
        )

    def apply_user_data(
        self, metadata: Metadata, fetch: Fetch | None = None, keys: KeyStore = EVERY_BOOT
    ) -> None:
        """Apply the vendor data, then the user data.

        All downloads come before the first write, with a few exceptions. The config's network
        settings are copied to /run, and `bootcmd` runs, before the downloads. If a download has to
        wait for its server, the SSH keys of `core` are installed meanwhile.
        """
        self._is_boot = keys != MANUAL
        context = self._context(metadata)
        pending = self._pending(metadata)
        self._prepare_for(pending, metadata, context, keys)
        was_applied = self._was_applied()
        fetch = fetch or self._download
        inputs = self._read_inputs(pending, context, fetch, keys)
        first_boot_states = self._prepare_first_boot(inputs, fetch, keys)
        if self.reboot_reasons:
            self.report = replace(self.report, outcome=Outcome.IN_PROGRESS)
            return
        is_whole = metadata.complete and all(
            item.parsed.desired and item.parsed.complete for item in inputs
        )
        # An SSH key that no config lists is removed only if all datasources and configs could be
        # read, and no first-boot config has failed. Otherwise the missing config may list the key.
        has_first_boot_failure = None in first_boot_states.values()
        may_prune = is_whole and not has_first_boot_failure
        store = replace(keys, prune=keys.prune and may_prune)
        recurring = self._apply_recurring(inputs, metadata, context, fetch, store)
        results = {item.data: self._finish(item, recurring, first_boot_states) for item in inputs}
        self._perform(early_network.removals(sorted(self._network_copies), self._machine))

        outcomes = _outcomes(metadata, results, was_applied=was_applied)
        is_rejected = Outcome.REFUSED in outcomes or Outcome.FAILED in outcomes
        if is_rejected:
            self._install_keys([item.parsed for item in inputs], keys)
        if keys != MANUAL:
            self._record(is_rejected=is_rejected, is_whole=is_whole)
        self.report = replace(self.report, outcome=record.overall(outcomes))

    def _prepare_for(
        self, pending: Sequence[bytes], metadata: Metadata, context: Context, keys: KeyStore
    ) -> None:
        """Let STATE grow if it may, take a snapshot of /etc, and set `_rescue_keys`.

        Only a first-boot config can partition the system disk. Without user data, such a config may
        still arrive, so STATE does not grow here.
        """
        if metadata.user_data and not any(map(is_first_boot_only, pending)):
            self._allow_growth()
        if pending:
            self._note(filter(None, [etc.snapshot("config", self._root)]))
        self._rescue_keys = lambda: self._install_keys(
            [read(data, context, _refuse_download) for data in pending], keys
        )

    def start_network(self, metadata: Metadata) -> None:
        """Put the configs' network settings in force, as far as they need no download.

        If a config's network files use a variable such as `$private_ipv4` whose value is not known
        yet, all of that config's network files are left for later.
        """
        known = addresses.UNSUBSTITUTED | dict(metadata.addresses)
        context = replace(self._context(metadata), addresses=known, is_offline=True)
        for data in self._pending(metadata):
            if desired := read(data, context, _refuse_download).desired:
                self._copy_network_files(desired)

    def _copy_network_files(self, desired: DesiredState) -> None:
        """Copy a config's network files to /run, unless one uses an unknown address."""
        copies = early_network.copies(desired, self._machine)
        variables = [variable.encode() for variable in addresses.UNSUBSTITUTED.values()]
        texts = [file.content for file in copies if isinstance(file.content, bytes)]
        if any(variable in text for text in texts for variable in variables):
            return
        if new := tuple(file for file in copies if file.path not in self._network_copies):
            self._network_copies.update(file.path for file in new)
            # What cannot be written, such as a file of a new user, is left to the config itself.
            steps = plan(DesiredState(files=new), self._machine, _KEEP_KEYS).steps
            perform(steps, atomic=False, root=self._root)

    def _context(self, metadata: Metadata) -> Context:
        return Context(
            metadata.hostname,
            metadata.addresses,
            self._cmdline,
            System(str(self._root)).renamed_macs,
            foreign_networks.with_generated_macs(self._root),
        )

    def _was_applied(self) -> bool:
        return self._machine.node(str(record.APPLIED)) is not None

    def _pending(self, metadata: Metadata) -> list[bytes]:
        """Return the configs that this boot applies."""
        was_applied = self._was_applied()
        return [
            data for data in _provided(metadata) if not (was_applied and is_first_boot_only(data))
        ]

    def _read_inputs(
        self, configs: Sequence[bytes], context: Context, fetch: Fetch, keys: KeyStore
    ) -> list[_Input]:
        """Parse the configs, and prepare the changes that take effect at the next boot.

        A config for which that fails is returned as rejected.
        """
        inputs = [_Input(data, read(data, context, fetch)) for data in configs]
        findings = [finding for item in inputs for finding in item.parsed.findings]
        self.report = replace(self.report, findings=tuple(map(str, findings)))
        states = [item.parsed.desired for item in inputs if item.parsed.desired]
        disks = (disk for state in states for disk in state.disks)
        may_partition_system_disk = any(map(system_disk.may_be_meant, disks))
        if not may_partition_system_disk and not any(state.mirror for state in states):
            self._allow_growth()
        prepared = []
        for item in inputs:
            if self._prepare_boot(item, keys):
                prepared.append(item)
            else:
                prepared.append(_Input(item.data, replace(item.parsed, desired=None)))
        return prepared

    def _prepare_first_boot(
        self, inputs: Sequence[_Input], fetch: Fetch, keys: KeyStore
    ) -> dict[_Input, DesiredState | None]:
        """Download the content of the first-boot configs, and prepare a separate /var.

        Return the state to apply for each config. It is None if the config has failed, or must wait
        for a reboot that moves /var.
        """
        states = {item: item.parsed.desired for item in inputs if item.parsed.desired}
        moves_var = any(separate_var.pending(state, self._machine) for state in states.values())
        if self.reboot_reasons and not moves_var:
            # A reboot is due, after which the downloads would have to be repeated. Only a move of
            # /var is worth preparing now, so that it can share that reboot.
            return {}
        fetched = {
            item: self._fetched(state, fetch, FIRST_BOOT)
            for item, state in states.items()
            if state.first_boot_only
        }
        return {
            item: self._prepare_var(state, item.data, keys) if state else None
            for item, state in fetched.items()
        }

    def run_commands(self) -> None:
        """Run the queued unit commands, the script and `runcmd`, in order.

        Call this only when systemd is able to start units.
        """
        # The instance ID may have become known only after the config was applied.
        desired = replace(self._recurring, instance=self._instance)
        script_plan = scripts.plan(desired, self._machine, early=False)
        self._note(script_plan.notes)
        steps: list[Step] = [*self._commands, *script_plan.steps]
        if self._ends_adoption:
            steps.append(Remove(str(record.ADOPTED)))
        self._commands = []
        self._recurring = DesiredState()
        self._ends_adoption = False
        for step in steps:
            # If the config has a script or `runcmd`, the status shows "in progress" during every
            # step. If it only starts units, the status shows the final outcome at once, because
            # starting a unit may block forever.
            if script_plan.steps:
                self._announce(Stage.RUNNING, "running the commands of the config")
                self._publish(replace(self.report, outcome=Outcome.IN_PROGRESS))
            else:
                self._publish(self.report)
            if not self._perform([step]):
                self.report = replace(self.report, outcome=self.report.outcome.degraded())

    def fail(self, problems: Iterable[str]) -> None:
        """Log each new problem and add it to the report."""
        for problem in map(redact, problems):
            if problem not in self.report.problems:
                self.report = replace(self.report, problems=(*self.report.problems, problem))
                self._log(problem)

    def _note(self, notes: Iterable[str]) -> None:
        self.report = replace(
            self.report, notes=tuple(dict.fromkeys((*self.report.notes, *map(redact, notes))))
        )

    def _hostname(self, name: str) -> DesiredState:
        """Return the state that sets the platform's hostname, unless the user has set one."""
        present, previous = (
            self._machine.content(path) if self._machine.node(path) else b""
            for path in (HOSTNAME, PLATFORM_HOSTNAME)
        )
        if not name or present not in (b"", previous):
            return DesiredState()
        return DesiredState(hostname=name, files=(File(PLATFORM_HOSTNAME, f"{name}\n".encode()),))

    def _download(self, remote: Remote) -> bytes:
        # Imported lazily: urllib and ssl are large, and most configs download nothing.
        from services.config import fetching

        self._announce(Stage.WAITING, f"downloading from {remote.url}")
        return fetching.fetch(remote, max_retry_s=math.inf, progress=self.show_progress)

    def show_progress(self, text: str) -> None:
        """Say what provisioning waits for, and let the user log in to find out why."""
        self._log(text)
        self._announce(Stage.WAITING, text)
        notes = (*self.report.notes, text)
        self._publish(replace(self.report, outcome=Outcome.IN_PROGRESS, notes=notes))
        rescue = self._rescue_keys
        self._rescue_keys = lambda: None
        rescue()

    def _install_keys(self, results: Sequence[ParseResult], store: KeyStore) -> None:
        """Add the SSH keys of `core` ahead of, or in place of, the rest of their configs."""
        path = f"{store.directory}/{DEFAULT_USER}"
        stored = (
            self._machine.content(path).decode().splitlines() if self._machine.node(path) else ()
        )
        if keys := [key for result in results for key in result.keys]:
            owner = User(DEFAULT_USER, keys=(*stored, *keys))
            self._apply(DesiredState(users=(owner,)), replace(store, prune=False))

    def _prepare_boot(self, item: _Input, keys: KeyStore) -> bool:
        """Request kernel arguments, a mirror and encryption. Return False to reject the input."""
        if not (desired := item.parsed.desired):
            return True
        try:
            has_new_arguments = desired.kernel and loader.prepare(
                desired.kernel, self._cmdline, self._root
            )
            needs_array = mirrored_disk.prepare(desired, self._root, at_boot=keys != MANUAL)
            if encryption.State(self._root).prepare(desired, at_boot=keys != MANUAL):
                self.reboot_reasons.append("encrypt STATE")
        except ConfigError as error:
            mirrored_disk.withdraw(self._root)
            self.fail([error.message])
            return False
        if needs_array:
            self.reboot_reasons.append("mirror the system disk")
        if has_new_arguments and keys == MANUAL:
            self._note(["the kernel arguments take effect at the next boot"])
        elif has_new_arguments:
            self.reboot_reasons.append("change the kernel arguments")
        return True

    def _prepare_var(
        self, desired: DesiredState, data: bytes, keys: KeyStore
    ) -> DesiredState | None:
        """Prepare the disks for a separate /var, and request it.

        Return `desired` if /var need not move. Otherwise return None, because the config has either
        failed or must wait for the reboot.
        """
        if not (filesystem := separate_var.pending(desired, self._machine)):
            return desired
        if (remaining := self._remaining(desired)) is None:
            return None
        # The whole config is planned, so that no disk changes for a config that will be refused.
        refusals = plan(remaining, self._machine).refusals
        if keys == MANUAL:
            refusals = ("only a config that is applied at boot can move /var",)
        self.fail(refusals)
        disks = separate_var.disks_only(desired)
        if refusals or self._apply_first_boot(disks, data, is_last=False) is not Outcome.APPLIED:
            return None
        volume = self._machine.volume(filesystem.device)
        content = separate_var.request(filesystem, volume.uuid if volume else "")
        if self._perform([Write(separate_var.REQUEST, content)]):
            self.reboot_reasons.append("move /var")
        return None

    def _fetched(self, desired: DesiredState, fetch: Fetch, store: KeyStore) -> DesiredState | None:
        """Fetch remote files and SSH keys. Return None if the config cannot do without them."""
        fetch = self._after_network(desired, fetch)
        users = []
        for user in desired.users:
            user, problems = with_imported_keys(user, fetch, self._machine, store)
            users.append(user)
            self.fail(problems)
        try:
            files = nodes.pending_files(desired, self._machine)
            desired = replace(desired, users=tuple(users), files=files)
            fetched = downloads.resolve(desired, fetch, self._machine, downloads.memory_limit())
        except ConfigError as error:
            self.fail([error.message])
            return None
        except (OSError, ValueError) as error:
            self.fail([f"the config contains an invalid name: {error}"])
            return None
        self.fail(fetched.problems)
        self._note(fetched.notes)
        return fetched.desired

    def _after_network(self, desired: DesiredState, fetch: Fetch) -> Fetch:
        """Return a `fetch` that, during a boot, first puts the network files of `desired` in force.

        A config that was merged into `desired` may have added such files.
        """

        def fetch_with_network(remote: Remote) -> bytes:
            if self._is_boot:
                self._copy_network_files(desired)
            return fetch(remote)

        return fetch_with_network

    def _apply_recurring(
        self,
        inputs: Sequence[_Input],
        metadata: Metadata,
        context: Context,
        fetch: Fetch,
        store: KeyStore,
    ) -> Outcome:
        """Merge and apply the configs that run on every boot.

        Without any user data, an empty config is applied. It sets the addresses in
        /etc/environment and prunes stale SSH keys. `states` is empty if every config is a
        first-boot config or was rejected. `intent.save` stores the names of the configs' users,
        units and files for `strakectl config status`.
        """
        results = [item.parsed for item in inputs]
        if not metadata.user_data:
            results.append(read(b"", context, fetch))
        states = [
            result.desired
            for result in results
            if result.desired and not result.desired.first_boot_only
        ]
        desired = replace(merge_states(states), instance=self._instance)
        replaced = {file.path for file in desired.files if not file.keep_existing}
        self._keeps_environment = not states or addresses.ENVIRONMENT in replaced
        if desired.default_user:
            owner = User(desired.default_user, keys=metadata.keys)
            desired = replace(desired, users=(*desired.users, owner))
        earlier_problems = len(self.report.problems)
        self._run_bootcmd(desired, results, store)
        if (fetched := self._fetched(desired, fetch, store)) is None:
            return Outcome.FAILED
        if states:
            self._announce(Stage.APPLYING, "applying the config")
        outcome = self._apply(fetched, store)
        if outcome is not Outcome.FAILED and states:
            self.fail(intent.save(desired, self._root))
        if outcome is not Outcome.FAILED:
            self._recurring = DesiredState(scripts=desired.scripts)
        return outcome.degraded() if len(self.report.problems) > earlier_problems else outcome

    def _run_bootcmd(
        self, desired: DesiredState, results: Sequence[ParseResult], store: KeyStore
    ) -> None:
        """Run `bootcmd`, after installing the SSH keys of `core` in case it never ends."""
        if early := scripts.plan(desired, self._machine, early=True).steps:
            self._install_keys(results, store)
            self._publish(replace(self.report, outcome=Outcome.IN_PROGRESS))
            self._announce(Stage.RUNNING, "running the bootcmd of the config")
            self._perform(early)

    def _finish(
        self,
        item: _Input,
        recurring: Outcome,
        first_boot_states: Mapping[_Input, DesiredState | None],
    ) -> Outcome:
        """Report an input's errors, apply it if it is a first-boot config, and return its outcome.

        Recurring configs have been applied together by now, and `recurring` is their shared
        outcome.
        """
        errors = [str(finding) for finding in item.parsed.findings if finding.level is Level.ERROR]
        self.fail(errors)
        if item.parsed.desired is None:
            return Outcome.REFUSED
        if item not in first_boot_states:
            return recurring.degraded() if errors else recurring
        if (state := first_boot_states[item]) is None:
            return Outcome.FAILED
        *_, last_config = first_boot_states
        return self._apply_first_boot(state, item.data, is_last=item is last_config)

    def _apply_first_boot(self, desired: DesiredState, data: bytes, *, is_last: bool) -> Outcome:
        """Apply a first-boot config, all or nothing.

        `is_last` adds the marker that makes later boots skip first-boot configs. It is False if
        another such config follows, or if only the disks are being prepared.
        """

        def with_markers(steps: Sequence[Step]) -> Sequence[Step]:
            return first_boot.with_markers(steps, desired, data, is_last=is_last)

        self._announce(Stage.APPLYING, "applying the config")
        if (remaining := self._remaining(desired)) is None:
            return Outcome.FAILED
        outcome = self._apply(remaining, FIRST_BOOT, with_markers)
        if outcome in (Outcome.APPLIED, Outcome.PARTLY_APPLIED):
            self.fail(intent.save(desired, self._root))
        return outcome

    def _remaining(self, desired: DesiredState) -> DesiredState | None:
        """Return what is left to do of a first-boot config, and log which disks that erases.

        An earlier attempt may have wiped some of its disks, and those are not wiped again. Return
        None if the disks cannot be examined.
        """
        try:
            used = wipes.load_for(desired, self._root)
            remaining = first_boot.remaining(desired, self._machine, used)
            notes = [
                *wipes.losses(remaining, self._machine),
                *wipes.kept(desired, remaining, self._machine),
            ]
        except (ConfigError, OSError, ValueError) as error:
            self.fail([f"the disks cannot be examined: {error}"])
            return None
        for note in notes:
            self._log(note)
        self._note(notes)
        return remaining

    def _record(self, *, is_rejected: bool, is_whole: bool) -> None:
        """Update the files that tell later boots and the update agent about this run.

        `is_whole` means that all datasources and all configs could be read.
        """
        steps: list[Step] = []
        if is_rejected:
            text = b"the config was not applied: see `strakectl config status`\n"
            steps.append(Write(str(record.FAILED), text, 0o644))
        elif self._machine.node(str(record.FAILED)):
            steps.append(Remove(str(record.FAILED)))
        self._perform(steps)
        self._ends_adoption = is_whole and self._instance.adopted

    def _perform(self, steps: Iterable[Step]) -> bool:
        """Perform steps best effort. Return whether all of them succeeded."""
        failures = perform(steps, atomic=False, root=self._root)
        self.fail(failures)
        return not failures

    def _beneath_cluster(self, desired: DesiredState) -> tuple[Diversion, DesiredState]:
        """Return the machine and the state to plan with, so that a cluster's config prevails.

        fleet may have given this machine a config too. If both configs set /etc/app.conf, the file
        keeps fleet's content, and the write of `desired` goes to a saved copy. That copy becomes
        the real file when fleet's config no longer sets the path. What `desired` says about units
        and passwords is dropped where fleet's config contradicts it.
        """
        store = Store(self._root)
        try:
            state = store.state()
        except ConfigError as error:
            self.fail([error.message])
            state = State()
        machine = diversion.for_platform(self._machine, store, state)
        held = filter(machine.holds, intent.Intent.of(desired).paths)
        self._note(
            f"{path} is set by the cluster's config, which takes precedence" for path in held
        )
        return machine, diversion.without_contradictions(desired, state)

    def _apply(
        self,
        desired: DesiredState,
        keys: KeyStore,
        adapt: Callable[[Sequence[Step]], Sequence[Step]] = lambda steps: steps,
    ) -> Outcome:
        """Plan and perform a desired state, and queue its commands for `run_commands`.

        `adapt` may add to the planned steps before they are performed.
        """
        try:
            machine, desired = self._beneath_cluster(desired)
            change_plan = plan(desired, machine, keys)
            self.fail(change_plan.refusals)
            if desired.first_boot_only and change_plan.refusals:
                return Outcome.REFUSED
            steps = adapt(tuple(machine.divert(change_plan.steps)))
            failures = perform(steps, atomic=desired.first_boot_only, root=self._root)
        except ConfigError as error:
            self.fail([error.message])
            return Outcome.FAILED
        except (OSError, ValueError) as error:  # a name is too long or contains a NUL byte
            self.fail([f"the config contains an invalid name: {error}"])
            return Outcome.FAILED
        self.fail(failures)
        self._commands += change_plan.commands
        if change_plan.notes:
            self._note(change_plan.notes)
            lines = "".join(f"Configuration: {note}\n" for note in change_plan.notes)
            perform([Write(MOTD, lines.encode())], atomic=False, root=self._root)
        return Outcome.PARTLY_APPLIED if failures or change_plan.refusals else Outcome.APPLIED
