"""Applies what a platform says of a machine and the owner's user data, and reports on both.

Metadata (name, keys, network) holds whatever becomes of the user data. Ignition and Butane are
applied whole or not at all; a cloud-config as far as it goes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path

from services.config import addresses, afterburn
from services.config.apply import record
from services.config.apply.accounts import EVERY_BOOT, FIRST_BOOT, KeyStore
from services.config.apply.machine import Machine
from services.config.apply.perform import perform
from services.config.apply.plan import HOSTNAME, plan
from services.config.apply.record import Report
from services.config.apply.steps import Run, Write
from services.config.desired import Context, Desired, File, Level, Remote, User
from services.config.errors import ConfigError
from services.config.read import Fetch, is_once, read, resolved, together
from services.config.sources.decoding import document, items, word
from services.config.sources.metadata import Metadata, valid_keys

OWNER = "core"
PLATFORM_HOSTNAME = "/var/lib/strake/config/hostname"
"""The last name that the platform gave. Any other in /etc/hostname is the owner's, and stays."""
MOTD = "/run/motd.d/55-config"

_PLATFORM_KEYS = KeyStore("platform")


def download(remote: Remote) -> bytes:
    """Content from the network. Raises ConfigError."""
    from services.config import fetching  # loads much that most texts do without

    return fetching.fetch(remote)


class Provisioner:
    """One run on the machine below `root`. Problems go to `tell` and `report`; none is raised."""

    def __init__(
        self,
        machine: Machine,
        tell: Callable[[str], object],
        kernel_line: str = "",
        root: Path = Path("/"),
    ) -> None:
        self._machine = machine
        self._tell = tell
        self._kernel_line = kernel_line
        self._root = root
        self._commands: list[Run] = []
        self._keeps_environment = True
        self.report = Report()

    def apply_metadata(self, metadata: Metadata, *, final: bool = False) -> None:
        """Name, keys and network. `final`: every source was asked, and addresses are known."""
        self.report = replace(self.report, platform=metadata.platform)
        if metadata.complete:
            self._note(metadata.notes)
        else:
            self.fail(metadata.notes)
        owner = User(OWNER, keys=metadata.keys)
        states = [Desired(users=(owner,), files=metadata.files), self._hostname(metadata.hostname)]
        if final:
            states.append(Desired(files=afterburn.files(metadata)))
            environment = addresses.environment(metadata.addresses)
            if environment and not self._keeps_environment:
                states.append(Desired(settings=(environment,)))
        # A service that is silent takes no key away.
        self._apply(together(states), replace(_PLATFORM_KEYS, prune=final and metadata.complete))

    def apply_user_data(
        self, metadata: Metadata, fetch: Fetch = download, keys: KeyStore = EVERY_BOOT
    ) -> None:
        """The vendor's text, then the owner's. All is fetched before anything is written."""
        context = Context(metadata.hostname, metadata.addresses, self._kernel_line)
        marker = self._root / record.APPLIED.relative_to("/")
        given = (metadata.vendor_data, metadata.user_data or b"")
        texts = [data for data in given if data is not None]
        due = [data for data in texts if not (record.was_applied(marker) and is_once(data))]
        readings = [read(data, context, fetch) for data in due]
        states = [one.desired and self._fetched(one.desired, fetch) for one in readings]
        self.report = replace(
            self.report, findings=tuple(str(line) for one in readings for line in one.findings)
        )
        outcome = "nothing"
        recurring = [state for state in states if state and not state.once]
        if recurring or all(states):  # even an empty one takes away keys that are no longer named
            desired = together(recurring)
            paths = {file.path for file in desired.files}
            self._keeps_environment = not recurring or addresses.ENVIRONMENT in paths
            applied = self._apply(desired, replace(keys, prune=keys.prune and metadata.complete))
            outcome = applied if any(due) else outcome
        for data, reading, state in zip(due, readings, states, strict=True):
            self.fail(str(one) for one in reading.findings if one.level is Level.ERROR)
            if state is None:
                outcome = "failed" if reading.desired else "refused"
            elif state.once:
                outcome = self._apply(state, FIRST_BOOT)
                if outcome.endswith("applied"):  # a second time would wipe its disks again
                    record.mark_applied(data, marker)
        if outcome in ("refused", "failed"):  # its owner can log in and look why
            owner = User(OWNER, keys=tuple(key for reading in readings for key in reading.keys))
            self._apply(Desired(users=(owner,)), replace(keys, prune=False))
        self.report = replace(self.report, outcome=outcome if due == texts else "earlier")

    def run_commands(self) -> None:
        """Commands of units and the script, in their order; the machine has to be starting."""
        while self._commands:
            self.fail(perform([self._commands.pop(0)], whole=False))

    def fail(self, problems: Iterable[str]) -> None:
        """Tell and report each problem once."""
        for problem in problems:
            if problem not in self.report.problems:
                self.report = replace(self.report, problems=(*self.report.problems, problem))
                self._tell(problem)

    def _note(self, notes: Iterable[str]) -> None:
        self.report = replace(self.report, notes=tuple(dict.fromkeys((*self.report.notes, *notes))))

    def _hostname(self, name: str) -> Desired:
        """The platform's name for the machine, unless its owner chose one."""
        present, previous = (
            self._machine.content(path) if self._machine.node(path) else b""
            for path in (HOSTNAME, PLATFORM_HOSTNAME)
        )
        if not name or present not in (b"", previous):
            return Desired()
        return Desired(hostname=name, files=(File(PLATFORM_HOSTNAME, f"{name}\n".encode()),))

    def _fetched(self, desired: Desired, fetch: Fetch) -> Desired | None:
        """With remote files and keys; None if a file cannot be had."""
        users = tuple(self._with_imported_keys(user, fetch) for user in desired.users)
        try:
            return resolved(replace(desired, users=users), fetch)
        except ConfigError as error:
            self.fail([error.message])
            return None

    def _with_imported_keys(self, user: User, fetch: Fetch) -> User:
        """While a list of keys cannot be had, the user keeps those of the last boot."""
        lines: list[str] = []
        problems: list[str] = []
        for url in user.key_urls:
            try:
                lines += [word(one, "key") for one in items(document(fetch(Remote(url)), problems))]
            except ConfigError as error:
                problems.append(error.message)
        self.fail(f"keys of {user.name}: {problem}" for problem in problems)
        stored = f"{EVERY_BOOT.directory}/{user.name}"
        if problems and self._machine.node(stored):
            lines += self._machine.content(stored).decode().splitlines()
        return replace(user, keys=(*user.keys, *valid_keys(lines)[0]))

    def _apply(self, desired: Desired, keys: KeyStore) -> str:
        """Returns the outcome, as `Report` has it."""
        try:
            todo = plan(desired, self._machine, keys)
            self.fail(todo.refusals)
            if desired.once and todo.refusals:
                return "refused"
            failures = perform(todo.steps, whole=desired.once, root=self._root)
        except ConfigError as error:
            self.fail([error.message])
            return "failed"
        except (OSError, ValueError) as error:  # a name that is too long, or has a NUL
            self.fail([f"the configuration has a name that cannot be used: {error}"])
            return "failed"
        self.fail(failures)
        self._commands += todo.commands
        if todo.notes:
            self._note(todo.notes)
            lines = "".join(f"Configuration: {note}\n" for note in todo.notes)
            perform([Write(MOTD, lines.encode())], whole=False, root=self._root)
        return "partly applied" if failures or todo.refusals else "applied"
