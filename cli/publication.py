"""What every command does after it has changed a repository: bring the change to the machines.

The *served copies* are the directories, usually on web servers, from which machines read the
repository. To *deliver* a change is to update them, and to check the result at the public URL.
"""

import posixpath
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property, partial
from pathlib import Path

from cli.hints import with_caller_options
from cli.progress.builds import log
from cli.progress.byte_bar import DelayedProgressBar
from release.errors import RefusedError
from release.publishing.frame import GENERATOR
from release.publishing.site import security_txt
from release.publishing.site.publish import FRONT
from release.repository import Repository, RepositoryError, State, Store, public, served, settings
from release.repository.copying import CopyReport, copy_repository
from release.repository.edit import Edit
from release.repository.last_seen import require_current
from release.repository.repository import Publication
from release.repository.retention import Pruning
from release.repository.shell_directory import ShellDirectory
from services.lib.errors import StrakeError
from services.lib.text.plural import counted
from services.lib.text.sizes import megabytes


class CommandRepository(Repository):
    """A repository that collects what one command publishes, until `deliver` passes that on."""

    @cached_property
    def _undelivered(self) -> list[Publication]:
        return []

    def publish(self, edit: Edit, prunings: Sequence[Pruning] = ()) -> Publication:
        """Sign and publish an edit. Raises ThresholdError."""
        publication = super().publish(edit, prunings)
        self._undelivered.append(publication)
        return publication

    def deliver(self, options: Mapping[str, object], needs: str = "") -> None:
        """Print the notes on the changes, update the served copies, and check the public URL.

        Args:
            options: the click parameters of the command, for hints.
            needs: a folder whose files the change needs, besides those that it has written. For
                example, raising a rollout writes only metadata, but needs targets/stable/400.0.0/.

        Raises:
            StrakeError: the change is published, but machines do not get it.
        """
        publications = self._undelivered.copy()
        self._undelivered.clear()
        if not publications:
            return
        _log_notes(publications)
        written = {path for done in publications for path in done.written}
        written_names = {path.relative_to(self.store.directory).as_posix() for path in written}

        def is_needed(name: str) -> bool:
            return name in written_names or bool(needs and name.startswith(needs))

        try:
            update_served_copies(self, is_needed=is_needed)
            _check_public_url(self.store, written, options)
        except StrakeError as error:
            error.message = f"the change is published, but {error.message}"
            error.command = with_caller_options(error.command, options)
            raise

    def deliver_at_exit(self, options: Mapping[str, object]) -> None:
        """Deliver the changes that are still pending when the command ends.

        If the command has already failed, the user must see that first error. An error of the
        delivery is then only logged.
        """
        command_error = sys.exception()
        try:
            self.deliver(options)
        except StrakeError as error:
            if not isinstance(command_error, StrakeError | OSError):
                raise
            log(error.render())


def send_copy(
    source: Store,
    state: State,
    destination: ShellDirectory,
    *,
    backup: bool = False,
    checksum: bool = False,
    is_needed: Callable[[str], bool] = lambda _: True,
    dry_run: bool = False,
) -> CopyReport:
    """Update a copy of the repository to `state`, with a progress bar. Raises RepositoryError.

    Args:
        backup: also copy the package archive and the settings, which machines do not need.
        checksum: read the copy's large files too, and replace damaged ones. A backup always does.
        is_needed: says, by a file's name, whether to send it now if the copy lacks it. The report
            lists the other missing files as `deferred`.
    """
    with DelayedProgressBar("copying") as bar:
        return copy_repository(
            source,
            state,
            destination,
            whole=backup,
            checksum=checksum or backup,
            # For index.html and security.txt, the text that shows that we have generated the file.
            # If the destination's file lacks that text, its owner wrote it, and it is not replaced.
            marks={FRONT: GENERATOR, security_txt.PATH: security_txt.MARK},
            is_needed=is_needed,
            dry_run=dry_run,
            on_total=bar.set_total,
            progress=bar.advance,
        )


def update_served_copies(
    repository: Repository,
    *,
    checksum: bool = False,
    is_needed: Callable[[str], bool] = lambda _: True,
) -> dict[str, CopyReport]:
    """Update every served copy that can be reached, and return a report for each address.

    All copies first get the change with the files that it needs. Only then are the files sent that
    earlier transfers have failed to send, and a failure of that is a warning.

    Raises:
        RefusedError: nothing was sent, because the repository has moved since its served copies
            were configured, or is itself an outdated copy.
        RepositoryError: some copies could not be updated. The others were.
    """
    store = repository.store
    copies = served.load(store)
    if copies is None or not copies.versions:  # Its keys are the addresses of the served copies.
        return {}
    if (state := repository.state()) is None:  # Nothing has been published yet.
        return {}
    served.require_confirmed(store, copies)
    require_current(store, state, ())
    reports = {}
    failures = {}
    for address in copies.versions:
        try:
            send = partial(send_copy, store, checksum=checksum, is_needed=is_needed)
            report = served.update(repository, address, send)
        except (StrakeError, OSError) as error:
            failures[address] = error
            continue
        reports[address] = report
        log(f"updated {address}")
        if report.damaged:
            log(f"warning: {store.directory / report.damaged[0]} is damaged, and was not sent")
    for address, report in reports.items():
        if not report.deferred:
            continue
        try:
            served.update(repository, address, partial(send_copy, store))
        except (StrakeError, OSError) as error:
            log(_describe_lack(address, report.deferred, error))
    if failures:
        raise _behind(failures)
    return reports


@contextmanager
def passing_on_statements(repository: Repository) -> Iterator[None]:
    """Update the served copies after a block that adds test results or rebuilders' statements.

    A failure of that update is only a warning. The host that runs the tests often has no access to
    the served copies, and the next change of the repository brings them up to date anyway.
    """
    try:
        yield
    finally:
        if not isinstance(sys.exception(), KeyboardInterrupt):
            try:
                update_served_copies(repository)
            except StrakeError as error:
                log(f"warning: {error.message}")


def may_be_served_elsewhere(store: Store) -> bool:
    """Return whether machines may read the repository from a copy that this tool does not know.

    That is so for a directory for which neither served copies nor a public URL are configured.
    """
    with suppress(StrakeError):
        return not (store.is_bucket or served.load(store) or settings.load(store).public_url)
    return False


def _log_notes(publications: Sequence[Publication]) -> None:
    for note in dict.fromkeys(note for done in publications for note in done.notes):
        log(note)
    if pruned := [pruning for done in publications for pruning in done.pruned]:
        log(_describe_pruning(pruned))


def _check_public_url(store: Store, written: set[Path], options: Mapping[str, object]) -> None:
    if url := settings.load(store).public_url:
        count = public.check(store, url, written, log)
        log(f"checked {counted(count, 'file')} through {url}")
    elif store.is_bucket:
        command = with_caller_options("./strake repository configure", options)
        log(f"warning: not checked as machines see it; set the URL: {command} --public-url URL")


def _behind(failures: Mapping[str, StrakeError | OSError]) -> RepositoryError:
    lines = [
        f"{address} is behind, so its machines see no change: "
        f"{error.message if isinstance(error, StrakeError) else error}"
        for address, error in failures.items()
    ]
    message = "\n  ".join(lines)
    for error in failures.values():
        if isinstance(error, RefusedError):  # Another attempt would not help.
            return RepositoryError(message, error.advice, command=error.command)
    hint = "the next change or refresh catches up; to do it sooner, correct the cause and run"
    return RepositoryError(message, hint, command="./strake repository copy")


def _describe_lack(address: str, names: Sequence[str], error: StrakeError | OSError) -> str:
    """Warn of a copy that has the newest metadata, but not all files."""
    folders = sorted({posixpath.dirname(name).removeprefix("targets/") for name in names})
    return (
        f"warning: {address} has this change, but its machines cannot download"
        f" {', '.join(folders)}: {error.message if isinstance(error, StrakeError) else error}\n"
        "hint: correct that and run ./strake repository copy, or withdraw the release"
    )


def _describe_pruning(pruned: Sequence[Pruning]) -> str:
    first, *others = pruned
    what = f"{first.version} in {first.channel}"
    what += f" and {len(others)} more lose" if others else " loses"
    files = counted(sum(len(pruning.files) for pruning in pruned), "file")
    size = megabytes(sum(pruning.size for pruning in pruned))
    return f"retention: {what} {files}, {size}; a refresh removes them after the grace period"
