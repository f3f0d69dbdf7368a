"""The agent's operations (update, rollback, pin, reset) and their effect on state.json.

The engine is independent of D-Bus. It runs one operation at a time. Whether the operation succeeds
or fails, the state is saved and the status returns to IDLE or UPDATED_NEED_REBOOT.

If the owner has set no channel, a new machine's check chooses the most stable channel that has
carried the running release. For example, an alpha image of 400.0.0 follows stable if 400.0.0 was
promoted there.

A lagging mirror may not show that promotion yet. The machine would then choose alpha, and wrongly
install alpha's 401.0.0. So if the choice is not stable and would lead to an update, the machine
waits for metadata that was signed after its first check.

*Workloads* are what ran on the machine before an update. If some do not come back, the machine
rolls back and checks them again. If they fail on the old release too, the new one is not to blame,
and is tried again after a pause (`State.retry_at`).
"""

from __future__ import annotations

import datetime
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from services.lib.errors import StrakeError
from services.lib.machine.workloads import Blame, WorkloadFiles
from services.lib.release.version import Version, parse_version
from services.update.agent import follower, schedule, server_state
from services.update.agent.installer_protocol import Installer
from services.update.agent.recorder import Recorder
from services.update.agent.server_link import ServerAccess, ServerLink
from services.update.errors import NotOfferedError, UnsupportedError, UpdateError, explained
from services.update.install.request import Outcome, UpdateRequest
from services.update.machine import boot, status
from services.update.machine.status import Operation, Result, State, Status
from services.update.repository.origin import CONFIGURED, Origin
from services.update.settings import Settings, SettingsError

if TYPE_CHECKING:
    from services.update.install.preview import Preview

_HEALTH_POLL_S = 20
"""The interval between checks while a new release waits to be marked good, to tell the server."""
_FRESH_METADATA = datetime.timedelta(hours=1)
"""If the owner asks for the update, metadata may be this much older than the first check."""


@dataclass(frozen=True, slots=True)
class Environment:
    """The engine's dependencies and callbacks."""

    installer: Callable[[], Installer]
    settings: Callable[[], Settings]
    schedule_reboot: Callable[[], None]
    """Called while a version is staged, to schedule the reboot according to the settings."""
    on_status: Callable[[Status], None]
    boot_id: str
    now: Callable[[], datetime.datetime]
    state_path: Path = status.STATE
    server: ServerAccess = field(default_factory=ServerAccess)
    is_reboot_requested: Callable[[], bool] = lambda: False
    """Whether `locksmithctl send-need-reboot` has asked for a reboot without an update."""
    record_workloads: Callable[[], None] = lambda: None
    is_checking_workloads: Callable[[], bool] = lambda: False


class Engine:
    """The update state machine.

    A failed operation raises StrakeError and is recorded in `State`.
    """

    def __init__(self, env: Environment) -> None:
        self._env = env
        self.recorder = Recorder(env.state_path, env.boot_id, env.on_status)
        self._link: ServerLink | None = None
        """The link to the update server during an operation, if the machine has a server."""
        self._is_blame_undecided = False
        """Whether the machine is back from a release, and still tries the workloads that failed."""

    def check(self) -> None:
        """Run the periodic update check, unless the settings forbid it or it is not due.

        Even if no check runs, two things are done for a staged version. If the machine has rebooted
        since, the result of that boot is recorded. If not, the reboot is scheduled according to the
        current settings.
        """
        state = self.recorder.load_or_new()
        try:
            settings = self._env.settings()
        except SettingsError:
            settings = Settings()  # `update` records the error
        has_server = settings.update_server_url(settings.effective_channel(state))
        is_due = schedule.may_ask if has_server else schedule.is_due
        due = is_due(state, self._env.now(), settings.check_interval_s)
        if settings.updates_off_reason:
            print(f"automatic updates are off: {settings.updates_off_reason}", flush=True)
        elif due and not state.retry_at(self._env.now()):
            self.update(periodic=True)
            return
        # The outbox has the events that the update server has not received yet.
        if state.staged is not None or server_state.load(self._server_state_path).outbox:
            # An empty operation records the boot, sends queued events, and schedules the reboot.
            with self._operation():
                pass

    def attempt(self) -> Outcome:
        """Update now, in the way that update_engine's AttemptUpdate does.

        Scripts call AttemptUpdate and then poll the status, and take IDLE to mean that there is no
        update. But this method may run a while after the call. Until then, `attempt_announced`
        makes the recorder answer CHECKING_FOR_UPDATE in place of IDLE. That flag is cleared here,
        once CHECKING_FOR_UPDATE is the real status.
        """
        try:
            self.recorder.report(Operation.CHECKING_FOR_UPDATE)
        finally:
            self.recorder.attempt_announced = False
        try:
            return self.update()
        finally:
            # `update` normally returns the status to IDLE or UPDATED_NEED_REBOOT itself. It does
            # not if it fails to load state.json.
            if not self.recorder.is_resting:
                self.recorder.rest(self.recorder.state)

    def preview(
        self, requested: Version | None = None, channel: str = "", origin: Origin = CONFIGURED
    ) -> Preview:
        """Describe what `update` would do. Neither the result nor an error is recorded."""
        state = status.load(self._env.state_path)
        settings = self._env.settings()
        try:
            installer = self._env.installer()
            if not channel:
                state, stale_metadata = self._with_channel(installer, settings, state, origin)
                if stale_metadata and requested is None:
                    raise stale_metadata
            request = self._request(settings, state, requested, channel, origin)
            link = self._open_link(installer.running, state, channel)
            return installer.preview(follower.for_preview(link, request) if link else request)
        except OSError as error:
            raise explained(error) from error
        finally:
            self.recorder.rest(state)

    def update(
        self,
        requested: Version | None = None,
        channel: str = "",
        origin: Origin = CONFIGURED,
        *,
        periodic: bool = False,
    ) -> Outcome:
        """Stage the release that the channel or the update server offers, or the requested version.

        If `requested` is older than the running version, the machine is pinned to it, so that the
        next check does not undo the downgrade. If the machine has a pin already, that pin moves to
        `requested`. A given `channel` is remembered for later checks.
        """
        with self._operation(channel) as installer:
            if reason := self._reason_to_wait(periodic=periodic):
                if requested is not None:
                    raise UpdateError(reason, "try again in a few minutes")
                return Outcome(None, reason, checked=False)
            settings = self._env.settings()
            if not channel and settings.is_channel_undecided(self.recorder.state):
                stale_metadata = self._decide_channel(
                    installer, settings, origin, periodic=periodic
                )
                # If the metadata is too old to choose a channel, a periodic check just waits. The
                # owner gets an error, unless the owner has named the version to install.
                if stale_metadata and periodic:
                    self.recorder.state = self.recorder.state.after_check(self._env.now())
                    return Outcome(None, stale_metadata.message)
                if stale_metadata and requested is None:
                    raise stale_metadata
            pin = self._save_new_pin(requested, installer.running)
            request = self._request(settings, self.recorder.state, requested, channel, origin)
            outcome = self._attempt(installer, request, periodic=periodic)
            if outcome.checked:
                self.recorder.state = self.recorder.state.after_check(self._env.now())
                # `awaited` is a release that not enough rebuilders have reproduced yet, or None.
                self.recorder.change(awaited=outcome.awaited)
            self._remember_channel(settings, channel)
            self.recorder.change(pin=pin)
            return self._record_staged(installer, outcome)

    def confirm_reboot(self) -> str:
        """Ask the update server whether to reboot now. Return the reason against it, or ""."""
        with self._operation(rebooting=True) as installer:
            if self._link is None or not self._link.server_state.has_granted(self.recorder.state):
                return ""
            reason = follower.confirm(self._link, installer, self.recorder.state)
            self.recorder.state = self.recorder.state.after_check(self._env.now())
            return reason

    def roll_back(self) -> Outcome:
        """Stage a rollback to the inactive slot, and mark the running version as failed.

        A failed version is not installed again automatically.

        If an update is staged, it has overwritten the previous release in the inactive slot, so
        there is nothing to go back to. That update is then cancelled and marked as failed, and the
        machine stays on the running version.
        """
        with self._operation() as installer:
            if reason := self._reason_to_wait():
                raise UpdateError(reason, "try again in a few minutes")
            update = installer.next_boot_version
            if update is not None and update > installer.running:
                return self._cancel_update(installer, update)
            self._refuse_cancelled_update(installer)
            outcome = installer.roll_back()
            # A rollback removes the good mark from the target's boot entry. So if the target is
            # known to have run here, the state has to remember that.
            if outcome.staged and (outcome.was_good or self.recorder.state.has_run(outcome.staged)):
                self.recorder.change(rolled_back_to=outcome.staged)
            self._take_over()
            outcome = self._record_staged(installer, outcome)
            # A development image only shares its version with a release, which has not failed.
            rejected = set() if installer.is_development else {installer.running}
            self.recorder.change(failed=self.recorder.state.failed | rejected, pin=None)
        return outcome

    def reset(self) -> None:
        """Cancel a staged update or rollback, and clear the recorded errors."""
        with self._operation() as installer:
            installer.cancel_staged()
            # A staged rollback has marked the running version as failed.
            failed = self.recorder.state.failed - {installer.running}
            self.recorder.change(last_error=None, errors=0, failed=failed)

    def pin(self, version: Version | None) -> None:
        """Pin the machine to a version, cancelling any other staged version. None unpins."""
        with self._operation() as installer:
            if version is not None and installer.next_boot_version not in (None, version):
                installer.cancel_staged()
            self.recorder.change(pin=version)

    def _reason_to_wait(self, *, periodic: bool = False) -> str:
        """Return why nothing may be staged yet after a rollback, or ""."""
        state = self.recorder.state
        if self._is_blame_undecided:
            return f"the machine is still checking whether {state.staged} has caused its rollback"
        if periodic and state.retry_at(self._env.now()):
            return f"{state.history[-1].version} is tried again later"
        return ""

    def _save_new_pin(self, requested: Version | None, running: Version) -> Version | None:
        """Return the pin that the machine has after a successful update."""
        pin = self.recorder.state.pin
        if requested is not None and (pin is not None or requested < running):
            pin = requested
            # Write the new pin to disk now, so that it survives a power failure during the
            # attempt. The state in memory keeps the old pin until the attempt has succeeded.
            # So after a failure, the end of the operation writes the old pin back.
            status.save(replace(self.recorder.state, pin=pin), self._env.state_path)
        return pin

    def _remember_channel(self, settings: Settings, given: str) -> None:
        """Store in the state which channel later checks follow.

        `state.followed` is the channel of the first check, and is set here if it is still empty.

        `given` is the value of `--channel`, or "". It goes into `state.channel`, which overrides
        the settings. For example, on a machine that is configured for stable, `--channel beta`
        stores beta. A later `--channel stable` removes that override, so the settings decide again.
        """
        configured = settings.effective_channel(replace(self.recorder.state, channel=""))
        self.recorder.change(followed=self.recorder.state.followed or configured)
        if given:
            self.recorder.change(channel="" if given == configured else given, chosen_for=None)

    def _decide_channel(
        self, installer: Installer, settings: Settings, origin: Origin, *, periodic: bool
    ) -> UpdateError | None:
        """Choose and store a new machine's channel. Return the error of `_with_channel`."""
        self.recorder.state, stale_metadata = self._with_channel(
            installer, settings, self.recorder.state, origin, periodic=periodic
        )
        status.save(self.recorder.state, self._env.state_path)  # before any installation
        self._link = self._open_link(installer.running, self.recorder.state, channel="")
        return stale_metadata

    def _with_channel(
        self,
        installer: Installer,
        settings: Settings,
        state: State,
        origin: Origin,
        *,
        periodic: bool = False,
    ) -> tuple[State, UpdateError | None]:
        """Choose the channel of a new machine, if that is still undecided.

        Return the state with that choice, and an error or None. An error means that the metadata is
        too old to rely on the choice. It is not raised, because the caller may go on regardless.

        Raises:
            StrakeError: no channel can be chosen.
        """
        if not settings.is_channel_undecided(state):
            return state, None
        chosen = installer.first_channel(self._request(settings, state, None, "", origin))
        now = self._env.now().replace(microsecond=0)
        first_check = min(state.first_chosen or now, now)
        state = replace(
            state, followed=chosen.name, chosen_for=installer.running, first_chosen=first_check
        )
        # `as_of` is when the metadata was signed. It is None if the metadata's age does not matter,
        # as when stable was chosen, or when the chosen channel has no update.
        oldest_accepted = first_check if periodic else first_check - _FRESH_METADATA
        is_stale = chosen.as_of is not None and chosen.as_of < oldest_accepted
        if not is_stale or state.pin:  # With a pin, the channel does not decide what is installed.
            return state, None
        return state, UpdateError(
            f"waiting for metadata that is newer than this machine: {installer.running} may have "
            f"been promoted from {chosen.name} since {chosen.as_of:%Y-%m-%d %H:%M} UTC",
            "wait until the repository is refreshed, set GROUP, or name the channel",
            command=f"strakectl update --channel {chosen.name}",
        )

    def _cancel_update(self, installer: Installer, update: Version) -> Outcome:
        installer.cancel_staged()
        if installer.next_boot_version is not None:
            raise UpdateError(
                f"the update to {update} cannot be cancelled now",
                "wait until the running release is marked good",
                command="systemctl status boot-complete.target",
            )
        self._take_over()
        failed = (self.recorder.state.failed | {update}) - {installer.running}
        self.recorder.change(failed=failed, pin=None)
        why = f"the update to {update} is cancelled, and the machine stays on {installer.running}"
        return Outcome(None, why, checked=False)

    def _refuse_cancelled_update(self, installer: Installer) -> None:
        """Refuse a rollback into a release that was staged, but cancelled before it ever booted.

        For example, the machine runs 400.0.0, and 401.0.0 was staged and then cancelled. The
        inactive slot now has 401.0.0, so a "rollback" would be an update.

        If the cancelled release is older, such as 399.0.0, the rollback is normally allowed. But
        the owner may require that independent rebuilders have reproduced each release that the
        machine runs. A rollback cannot check that for 399.0.0, so with this policy it is refused.
        """
        state = self.recorder.state
        if not state.history or state.history[-1].result is not Result.DROPPED:
            return
        version = state.history[-1].version
        if version == installer.running or state.has_run(version):
            return
        if installer.boot_result(version) is Result.GOOD:  # It was chosen in the boot menu.
            return
        if version > installer.running or self._may_require_rebuilders():
            raise NotOfferedError(
                f"the inactive slot holds no release that has run here, but {version}, which was "
                "cancelled before it booted",
                "install a version from `strakectl log`",
                command="strakectl update --to VERSION",
            )

    def _may_require_rebuilders(self) -> bool:
        """Return whether the settings require rebuilders. Return True if they cannot be read."""
        try:
            return self._env.settings().rebuilder_policy.applies
        except SettingsError:
            return True

    def _attempt(self, installer: Installer, request: UpdateRequest, *, periodic: bool) -> Outcome:
        """Install what the update server grants, or without one, what the channel offers."""
        if installer.is_development:
            # A development image has the version number of a release. An update server would
            # mistake it for that release, so the server is not asked what to install.
            self._take_over()
            return installer.attempt(request)
        if self._link is not None:
            now = self._env.now()
            return follower.attempt(self._link, installer, request, now, periodic=periodic)
        # The machine has no update server, so anything stored about an earlier one is obsolete.
        with suppress(OSError):
            self._server_state_path.unlink()
        return installer.attempt(request)

    def _take_over(self) -> None:
        """Note that the owner has chosen what boots next, so the update server cannot hold it."""
        if self._link is not None:
            self._link.take_over()

    @property
    def _server_state_path(self) -> Path:
        return self._env.state_path.with_name(server_state.PATH.name)

    def _open_link(self, running: Version, state: State, channel: str) -> ServerLink | None:
        """Return the link to the update server, or None if the machine has no server."""
        try:
            settings = self._env.settings()
        except SettingsError:
            return None  # An update fails for the same reason, and a rollback needs no settings.
        channel = channel or settings.effective_channel(state)
        if not settings.update_server_url(channel):
            return None
        env = self._env
        return ServerLink(
            env.server, settings, channel, running, env.boot_id, self._server_state_path
        )

    def _request(
        self,
        settings: Settings,
        state: State,
        version: Version | None,
        channel: str,
        origin: Origin,
    ) -> UpdateRequest:
        channel = channel or settings.effective_channel(state)
        return UpdateRequest(settings, state, self.recorder.report, channel, version, origin)

    @contextmanager
    def _operation(self, channel: str = "", *, rebooting: bool = False) -> Iterator[Installer]:
        """Wrap an operation: load the state, then record the result and schedule any reboot."""
        self.recorder.state = status.load(self._env.state_path)
        installer = None
        self._link = None
        self.recorder.size = 0
        try:
            installer = self._installer(channel)
            self._link = self._open_link(installer.running, self.recorder.state, channel)
            self._reconcile_after_boot(installer)
            yield installer
        except (StrakeError, OSError) as error:
            update_error = explained(error)
            self.recorder.state = self.recorder.state.after_failure(update_error, self._env.now())
            self.recorder.report(Operation.REPORTING_ERROR_EVENT)
            raise update_error from error
        finally:
            if installer is not None:
                self._reconcile_with_disk(installer)
            try:
                self.recorder.save(self._env.now)
            finally:
                self._finish_link(installer, rebooting=rebooting)
            if not rebooting:
                self._schedule_reboot()

    def _installer(self, channel: str) -> Installer:
        """Return the installer, or raise UnsupportedError on a machine that cannot update.

        In that case the reason is first sent to the update server, so that the machine is listed
        there.
        """
        try:
            return self._env.installer()
        except UnsupportedError as error:
            with suppress(StrakeError):
                running = parse_version(boot.running())
                if link := self._open_link(running, self.recorder.state, channel):
                    link.flush(self.recorder.state, own_wait=error.message)
            raise

    def _finish_link(self, installer: Installer | None, *, rebooting: bool) -> None:
        """Report the operation's result to the update server, if there is one.

        While the running version is not yet marked good, a report would make the server count the
        update as a success. So only another check is scheduled.
        """
        if self._link is None or installer is None:
            return
        if installer.boot_unconfirmed or self._is_blame_undecided:
            self._env.server.schedule_check(_HEALTH_POLL_S)
        else:
            self._link.finish(self.recorder.state, rebooting=rebooting)

    def _schedule_reboot(self) -> None:
        """Schedule the reboot into a staged version, or one that the owner has requested."""
        staged = self.recorder.status.operation is Operation.UPDATED_NEED_REBOOT
        held = (
            self._link is not None
            and self._link.server_state.reason_not_to_reboot(self.recorder.state) is not None
        )
        # If this version was staged twice before, and both reboots started another version, a third
        # reboot is futile.
        due = staged and not held and not self.recorder.state.reboot_is_futile
        if due or (not staged and self._env.is_reboot_requested()):
            self._env.schedule_reboot()

    def _reconcile_after_boot(self, installer: Installer) -> None:
        """Record what became of a version that was staged in an earlier boot."""
        before = self.recorder.state
        runs_other_version = before.staged not in (None, installer.running)
        has_fallen_back = runs_other_version and before.staged_during != self._env.boot_id
        # Ask before reading the findings: a check that has ended by then has written them.
        is_checking = has_fallen_back and self._env.is_checking_workloads()
        files = WorkloadFiles(self._env.state_path.with_name("workloads"))
        failure = files.failure_of(before.staged) if has_fallen_back else None
        self._is_blame_undecided = bool(
            is_checking and failure and failure.blame is Blame.UNDECIDED
        )
        self.recorder.state = before.after_boot(
            installer.running,
            self._env.boot_id,
            boot_unconfirmed=installer.boot_unconfirmed or self._is_blame_undecided,
            result=installer.boot_result,
        )
        if failure:
            self.recorder.state = self.recorder.state.with_cause(failure, self._env.now())
        if self._link is not None:
            # `observe` queues events for what has changed since the link last saw the state. The
            # link has its own file, and a power failure may have left that behind state.json. So
            # the link catches up with the earlier state first.
            self._link.observe(before)
            self._link.observe(self.recorder.state)

    def _reconcile_with_disk(self, installer: Installer) -> None:
        """Record the staged version as dropped if the ESP says that it no longer boots next."""
        staged = self.recorder.state.staged
        this_boot = self.recorder.state.staged_during == self._env.boot_id
        if staged is not None and this_boot and installer.next_boot_version != staged:
            self.recorder.state = self.recorder.state.with_result(Result.DROPPED)

    def _record_staged(self, installer: Installer, outcome: Outcome) -> Outcome:
        """Record a newly staged version. Return the outcome, with any note for the owner.

        A downgrade on a machine with an update server needs two more steps, because the older
        release may be too old to talk to that server. It would then follow its channel, and undo
        the downgrade. So if the server has ordered the downgrade, the running version is added to
        `downgraded_from`, which the older release reads as failed versions. And where necessary,
        the settings are rewritten into a form that the older release can use.
        """
        staged = outcome.staged
        link = self._link
        if staged is None or staged == self.recorder.state.staged:
            return outcome
        self.recorder.state = self.recorder.state.after_staging(
            staged, installer.running, self._env.boot_id, self._env.now()
        )
        self.recorder.change(staged_size=self.recorder.size)
        self._env.record_workloads()
        if link is None or staged > installer.running:
            return outcome
        if link.server_state.has_granted(self.recorder.state):
            self.recorder.change(
                downgraded_from=self.recorder.state.downgraded_from | {installer.running}
            )
        if note := link.prepare_for(staged):
            print(note, flush=True)
            return replace(outcome, why=f"{outcome.why}; {note}")
        return outcome
