"""`./strake repository copy`, `restore` and `resign`: mirrors, backups and recovery.

The *package archive* has the Debian packages of past releases. Only a backup includes it.
"""

import json
import shlex
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

import click

from cli.commands.releases.effects import print_effect
from cli.hints import suggest
from cli.options.release_options import (
    CHANNEL,
    keys_option,
    now,
    open_or_create_repository,
    open_repository,
    repository_option,
)
from cli.paths import resolve_from_caller
from cli.progress.builds import log
from cli.progress.byte_bar import DelayedProgressBar
from cli.publication import (
    CommandRepository,
    may_be_served_elsewhere,
    send_copy,
    update_served_copies,
)
from release.assurance import rebuilds
from release.assurance.qualification.evidence import RESULTS
from release.repository import DamagedError, Repository, RepositoryError, recovery
from release.repository import served as served_copies
from release.repository.copying import PACKAGE_ARCHIVE
from release.repository.last_seen import COPY, require_restored
from release.repository.resign import resign as resign_releases
from release.repository.shell_directory import ShellDirectory
from release.rules.exposure import live_offers
from release.rules.model import ChannelState
from services.lib.release.version import parse_version
from services.lib.text.plural import counted
from services.lib.text.sizes import megabytes


@click.command()
@click.argument("destination", required=False)
@click.option("--backup", is_flag=True, help="Also copy the package archive and the settings.")
@click.option(
    "--checksum",
    is_flag=True,
    help="Read all files there, and replace damaged ones. --backup implies it.",
)
@click.option("--dry-run", is_flag=True, help="Check DESTINATION, and change nothing.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@repository_option
@keys_option
def copy(
    destination: str | None,
    backup: bool,
    checksum: bool,
    dry_run: bool,
    as_json: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Copy the repository to DESTINATION: a directory, HOST:DIR or ssh://HOST:PORT/DIR.

    Only changes are sent, and the timestamp goes last, so machines always see a whole repository.
    The command refuses to replace another repository, or a newer state of this one. If it is
    interrupted, run it again. It needs no private key, and copies none.

    DESTINATION is not remembered; `repository configure --served` does that. Without DESTINATION,
    the served copies catch up.

    \b
    ./strake repository copy
    ./strake repository copy /mnt/backup/releases --backup
    """
    if destination is None:
        if backup or dry_run:
            raise click.UsageError("--backup and --dry-run need a DESTINATION")
        _catch_up(open_repository(repository, keys, brand), checksum=checksum, as_json=as_json)
        return
    place = ShellDirectory.destination(destination, resolve_from_caller(Path()))
    source = open_repository(repository, keys, brand)
    source.store.refuse_moved()
    require_restored(source.store)  # A repository whose restore is unfinished must not be copied.
    state = source.state()
    assert state is not None
    done = send_copy(source.store, state, place, backup=backup, checksum=checksum, dry_run=dry_run)
    if not dry_run:  # If DESTINATION is one of the served copies, record that it is up to date.
        served_copies.note_arrival(source.store, place, state)
    if not (backup or dry_run) and may_be_served_elsewhere(source.store):
        command = f"./strake repository configure --served {shlex.quote(destination)}"
        suggest("if machines read it, let every change update it", command=command, err=True)
    if backup:
        _warn_without_archive(source)
    if as_json:
        click.echo(
            json.dumps({"destination": str(place), "dry_run": dry_run, **asdict(done)}, indent=2)
        )
    else:
        verb = "would get" if dry_run else "got"
        click.echo(
            f"{place} {verb} {counted(done.sent, 'file')}, {megabytes(done.size)}; "
            f"obsolete: {done.removed}"
        )
    if done.damaged:
        raise DamagedError(
            f"{source.store.directory} has {_describe_damage(done.damaged)}; {place} keeps its own",
            "repair the repository from the copy that machines read, and from a backup",
            command="./strake repository restore --served COPY --backup BACKUP",
        )


@click.command()
@click.option("--served", metavar="COPY", help="The copy that machines read: DIR or HOST:DIR.")
@click.option("--backup", metavar="COPY", help="A backup, which may be older: DIR or HOST:DIR.")
@click.option("--no-pause", is_flag=True, help="Do not pause the releases of an older backup.")
@repository_option
@keys_option
def restore(
    served: str | None,
    backup: str | None,
    no_pause: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Get a lost repository back, or go on from a backup. No machine needs to be touched.

    With --served, publishing goes on from the state that machines have seen. Add --backup to get
    the package archive too.

    Without --served, the restored repository may be older than what machines have seen. The command
    then has you replace the online key. It also pauses every release, because withdrawals and
    pauses that came after the backup may be lost.

    \b
    ./strake repository restore --served web.example.org:/srv/releases --backup /mnt/backup/releases
    ./strake repository restore --backup /mnt/backup/releases
    ./strake repository restore      after you have put a backup in place yourself
    """
    here = resolve_from_caller(Path())
    copies = [ShellDirectory.parse(text, here) for text in (served, backup) if text is not None]
    if copies:
        repo = open_or_create_repository(repository, keys, brand)
    else:
        repo = open_repository(repository, keys, brand)
    # The repository's directory may itself be a backup that the user has put in place by hand. That
    # is so if no copy is given to read from, or if the directory has the marker file COPY. A
    # backup's list of served copies may be out of date, so the list is deleted.
    came_from_copy = not copies or (repo.store.directory / COPY).exists()
    if came_from_copy and served_copies.forget(repo.store):
        log("note: the list of served copies may have come with the backup, so it is not restored")
    paths_in_copies = _take_copies(repo, copies, first_is_served=bool(served))
    if lost := recovery.lost_packages(repo, paths_in_copies):
        log(f"warning: the package archive, which hotfixes need, has {_describe_damage(lost)}")
    else:
        _warn_without_archive(repo)
    if served:
        recovery.resume_from_served(repo, now())
    else:
        _go_on_from_backup(repo, pause=not no_pause)
    if damaged := recovery.damaged_files(repo) + lost:
        raise DamagedError(
            f"{repo.store.directory} takes changes again, but has {_describe_damage(damaged)}",
            "restore from another copy too, or withdraw the release",
        )
    click.echo(f"{repo.store.directory} is restored")
    if may_be_served_elsewhere(repo.store):
        command = f"./strake repository configure --served {shlex.quote(served or 'COPY')}"
        suggest("machines get its changes once you name their copy", command=command, err=True)
    suggest("then renew its timestamp", command="./strake refresh", err=True)


@click.command()
@click.argument("channels", nargs=-1, type=CHANNEL, metavar="[CHANNEL]...")
@repository_option
@keys_option
def resign(
    channels: tuple[str, ...], repository: Path | None, keys: Path | None, brand: str
) -> None:
    """Sign the releases again that a revoked artifacts key has signed. Their files do not change.

    This needs the new artifacts key and the key of each CHANNEL. The default is all channels.
    """
    roles = resign_releases(open_repository(repository, keys, brand), channels, now())
    click.echo(f"signed again: {', '.join(roles) or 'nothing'}")


def _catch_up(repository: Repository, *, checksum: bool, as_json: bool) -> None:
    repository.store.refuse_moved()
    reports = update_served_copies(repository, checksum=checksum)
    if not reports:
        raise RepositoryError(
            f"{repository.store.directory} has no served copy",
            "name a DESTINATION, or let every change update one",
            command="./strake repository configure --served COPY",
        )
    if as_json:
        rows = [{"destination": address, **asdict(done)} for address, done in reports.items()]
        click.echo(json.dumps({"copies": rows}, indent=2))


def _take_copies(
    repo: Repository, copies: list[ShellDirectory], *, first_is_served: bool
) -> set[str]:
    """Restore the repository's files from the copies, and return the paths that those have."""
    paths_in_copies: set[str] = set()
    for origin in copies:
        log(f"read {origin}")
        with DelayedProgressBar("copying") as bar:
            sizes = origin.sizes()
            paths_in_copies.update(sizes)
            bar.set_total(sum(sizes.values()))
            is_served = first_is_served and origin is copies[0]
            statements_to_list = recovery.take_copy(
                repo, origin, copies, bar.advance, log, is_served=is_served
            )
            for path in statements_to_list:
                _list_statement(repo, path)
    return paths_in_copies


def _go_on_from_backup(repo: CommandRepository, *, pause: bool) -> None:
    """Make a restored backup acceptable to machines that have seen a later state, now lost."""
    change = recovery.move_past_lost_state(repo, now(), log, pause=pause)
    repo.deliver(click.get_current_context().params)
    print_effect(change, dry_run=False)
    if pause:
        for channel in change.before.channels.values():
            _suggest_resuming(channel)
    log("warning: repeat the promotions, withdrawals and barriers that came after the backup")


def _describe_damage(names: Sequence[str]) -> str:
    return f"{counted(len(names), 'damaged or missing file')}, such as {names[0]}"


def _list_statement(repository: Repository, path: str) -> None:
    """Add a restored test result or rebuilder statement to the index of its folder.

    `path` is relative to the repository, and has the form FOLDER/VERSION/FILE.
    """
    folder, version, _ = path.split("/")
    bundle = (repository.store.directory / path).read_bytes()
    if folder == RESULTS.name:
        RESULTS.add(repository.store, parse_version(version), bundle)
    else:
        rebuilds.Store(repository.store.directory).add(parse_version(version), bundle)


def _suggest_resuming(channel: ChannelState) -> None:
    """Print the commands that resume a channel's rollouts, oldest first.

    `channel` is the state before the restore paused everything. A release that was paused even then
    gets no command. Of the others, two kinds need resuming:

    - The `live` releases, to which machines update. If 402.0.0 is offered to 10 %, and 401.0.0 and
      400.0.0 to 100 %, they are 402.0.0 and 401.0.0.
    - Update barriers, which older machines must install on their way to a later release.
    """
    live = list(live_offers(channel))
    barriers = {offer.barrier for offer in channel.offers}
    for offer in reversed(channel.offers):
        if offer.rollout and (offer in live or offer.version in barriers):
            command = f"./strake rollout {offer.version} {channel.name} {offer.rollout}"
            suggest("paused; unless you had stopped it since the backup", command=command, err=True)


def _warn_without_archive(repository: Repository) -> None:
    if not (repository.store.directory / PACKAGE_ARCHIVE.rstrip("/")).is_dir():
        log(
            f"warning: {repository.store.directory} has no package archive, which hotfixes of its "
            "releases need; `repository restore --served COPY --backup COPY` takes it from a backup"
        )
