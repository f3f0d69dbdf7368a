"""`./strake repository`: configure a repository, check it from outside, or move it."""

import json
import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path

import click

from cli.commands.releases import repository_copies
from cli.commands.releases.effects import effect_as_json, print_effect
from cli.groups import SubcommandGroup
from cli.hints import suggest
from cli.options.release_options import (
    RepositoryPath,
    keys_option,
    now,
    open_or_create_repository,
    open_repository,
    repository_dir,
    repository_option,
    writable_store,
)
from cli.paths import resolve_from_caller
from cli.progress.builds import log
from cli.progress.byte_bar import DelayedProgressBar
from cli.publication import send_copy
from release.repository import Repository, RepositoryError, Store, public, served, settings
from release.repository import move as moves
from release.repository.garbage import live_files
from release.repository.retention import Pruning
from release.repository.settings import Settings
from release.rules.decide import ApprovedChange
from release.rules.pruning import kept_releases
from release.rules.requests import Proposal, PruneReleases
from release.rules.version_lists import named_versions
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.text.plural import counted
from services.lib.text.sizes import megabytes

_CONFIGURE = "./strake repository configure"


@click.group(cls=SubcommandGroup)
def repository() -> None:
    """Configure, copy, restore or move a release repository.

    \b
    ./strake repository configure --served web.example.org:/srv/releases
    ./strake repository copy backup.example.org:/srv/backup --backup
    ./strake repository move s3://acme-os/releases --public-url https://os.example.org
    ./strake repository configure --keep-releases 5
    ./strake repository probe --repository s3://acme-os/releases
    """


repository.add_command(repository_copies.copy)
repository.add_command(repository_copies.restore)
repository.add_command(repository_copies.resign)


def _count(context: click.Context, parameter: click.Parameter, text: str | None) -> str | None:
    """Check that the value of --keep-releases is `all` or a positive number.

    Only the first nine digits are converted, because `int` refuses a very long text.
    """
    if text is None or text == "all":
        return text
    if not text.isdecimal() or int(text[:9]) == 0:
        raise click.BadParameter(f"{text!r} is neither a number from 1 nor `all`")
    return text


@repository.command()
@click.option(
    "--served",
    "addresses",
    metavar="COPY",
    multiple=True,
    help="A copy that machines read, as DIR or HOST:DIR, or `none`. Each change then updates it. "
    "Repeat the option to name all of them.",
)
@click.option(
    "--public-url",
    metavar="URL",
    help="Where machines read the repository, or `none`. Each change is then checked there.",
)
@click.option(
    "--keep-releases",
    metavar="N",
    callback=_count,
    help="Keep the images of each channel's newest N releases, or of `all`.",
)
@click.option("--dry-run", is_flag=True, help="Show the result, and change nothing.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@repository_option
@keys_option
def configure(
    addresses: tuple[str, ...],
    public_url: str | None,
    keep_releases: str | None,
    dry_run: bool,
    as_json: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Show or change the settings, which are stored in the repository for all its publishers.

    A new served copy is filled at once, and remembered only if that works.

    With --keep-releases, each cut, promotion and refresh takes the images of older releases out of
    the metadata. That cannot be undone, so the releases that are due are listed. Their manifests,
    SBOMs, signatures and sources stay, and so does every image that machines still need.

    \b
    ./strake repository configure --served web.example.org:/srv/releases
    ./strake repository configure --public-url https://os.example.org
    ./strake repository configure --keep-releases 5 --dry-run
    """
    change = partial(_with_options, public_url=public_url, keep_releases=keep_releases)
    store = Store(repository_dir(repository, brand))
    new = change(settings.load(store))  # This is a preview; the settings are saved further down.
    exists = store.exists()
    if not exists:
        click.echo(f"note: nothing has been published in {store.directory} yet", err=True)
    due: list[Pruning] = []
    kept: dict[str, list[Version]] = {}
    effect = None
    if new.keep_releases and exists:
        opened = open_repository(store.directory, keys, brand)
        due, kept, effect = _preview_retention(opened, new.keep_releases)
    if addresses:
        copies = _set_served(open_or_create_repository(store.directory, keys, brand), addresses)
    else:
        copies = list((served.load(store) or served.ServedCopies()).versions)
    changes_settings = public_url is not None or keep_releases is not None
    if changes_settings and not dry_run:
        new = settings.change(writable_store(store.directory, brand), change)
    if keep_releases and new.keep_releases == 1:
        log("warning: if you withdraw the only release that is kept, its channel has no images")
    if as_json:
        document = {**asdict(new), "served": copies, **_retention_as_json(due, kept)}
        if effect:
            document |= effect_as_json(effect, dry_run=dry_run)
        click.echo(json.dumps(document, indent=2))
        return
    _print_settings(new, copies)
    _print_retention(due, kept)
    if effect:
        print_effect(effect, dry_run=dry_run)
    if dry_run:
        if effect is None:  # Otherwise `print_effect` has said so.
            click.echo("nothing was changed", err=True)
    elif due:
        suggest("apply it now", command="./strake refresh", err=True)
    elif public_url and new.public_url and exists:
        suggest("try the URL", command="./strake repository probe", err=True)


def _with_options(old: Settings, *, public_url: str | None, keep_releases: str | None) -> Settings:
    if public_url is not None:
        old = replace(old, public_url=None if public_url == "none" else public_url.rstrip("/"))
    if keep_releases is not None:
        old = replace(old, keep_releases=None if keep_releases == "all" else int(keep_releases))
    return old


def _print_settings(new: Settings, copies: Sequence[str]) -> None:
    click.echo(f"served copies:  {', '.join(copies) or 'none'}")
    click.echo(f"public URL:     {new.public_url or 'none'}")
    click.echo(f"releases kept:  {new.keep_releases or 'all'}")


def _print_retention(due: list[Pruning], kept: dict[str, list[Version]]) -> None:
    for pruning in due:
        files = f"{counted(len(pruning.files), 'file')}, {megabytes(pruning.size)}"
        click.echo(f"{pruning.version} in {pruning.channel} will lose {files}")
    for reason, versions in kept.items():
        click.echo(f"also kept:      {named_versions(versions)} ({reason})")


def _retention_as_json(due: list[Pruning], kept: dict[str, list[Version]]) -> dict[str, object]:
    rows = [
        {
            "channel": pruning.channel,
            "version": str(pruning.version),
            "files": len(pruning.files),
            "size": pruning.size,
        }
        for pruning in due
    ]
    also_kept = {str(version): reason for reason, versions in kept.items() for version in versions}
    return {"to_prune": rows, "also_kept": also_kept}


def _preview_retention(
    opened: Repository, keep: int
) -> tuple[list[Pruning], dict[str, list[Version]], ApprovedChange]:
    """Work out what keeping `keep` releases of each channel would do, and change nothing.

    Returns:
        1. The releases that would be pruned.
        2. The releases that are older than the newest `keep`, but would stay nevertheless. They are
           grouped by the reason, such as "lts2027 is still supported".
        3. The effect on machines.
    """
    state = opened.state()
    due = opened.to_prune(state, now(), keep) if state else []
    names = state.channel_names() if state else ()
    effect = opened.preview(state, PruneReleases(keep, names), now())
    reasons = kept_releases(effect.state, Proposal(opened.gates()), keep, now().date())
    kept: dict[str, list[Version]] = {}
    for version, reason in sorted(reasons.items()):
        if reason:  # The newest `keep` releases need no reason, and have "".
            kept.setdefault(reason, []).append(version)
    return due, kept, effect


def _set_served(opened: Repository, texts: Sequence[str]) -> list[str]:
    """Replace the list of served copies, except in a dry run. Return the new one."""
    if "none" in texts and len(texts) > 1:
        raise click.UsageError("--served none excludes other copies")
    here = resolve_from_caller(Path())
    named = (served.address_of(text, here) for text in texts if text != "none")
    addresses = list(dict.fromkeys(named))
    dropped = []
    # A damaged list must not stop this command, because it is the one that replaces the list.
    with suppress(RepositoryError):
        dropped = (served.load(opened.store) or served.ServedCopies()).besides(addresses)
    if not opened.dry_run:
        served.remember(opened, addresses, partial(send_copy, opened.store))
    for address in dropped:
        log(f"warning: machines that read {address} get no more changes from here")
    return addresses


@repository.command()
@click.option("--public-url", metavar="URL", help="Check this URL instead of the configured one.")
@click.option(
    "--restore-from",
    "copy",
    type=RepositoryPath(),
    metavar="LOCATION",
    help="First take lost files from this copy of the repository. Their digests are checked.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@repository_option
@keys_option
def probe(
    public_url: str | None,
    copy: Path | None,
    as_json: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Check that the public URL serves every signed file, and that a bucket is safe to publish in.

    A bucket must honour conditional writes. Through the public URL, metadata is compared in full,
    and other files by their size. The server must answer range requests. To hash every file as
    well, run ./strake verify with that URL.
    """
    opened = open_repository(repository, keys, brand)
    # `Settings` rejects a malformed URL.
    url = Settings(public_url).public_url or settings.load(opened.store).public_url
    if opened.store.is_bucket:
        opened.store.probe()
        click.echo(f"{opened.store.directory} honours conditional writes", err=as_json)
    restored = 0
    if copy is not None:
        restored = len(moves.restore(opened, copy))
        click.echo(f"restored {counted(restored, 'file')} from {copy}", err=as_json)
    if url is None:
        raise RepositoryError(
            f"{opened.store.directory} has no public URL",
            "pass --public-url URL, here or to this command",
            command=_CONFIGURE,
        )
    files = _check(opened, opened.store, url, err=as_json)
    if as_json:
        click.echo(json.dumps({"public_url": url, "files": files, "restored": restored}, indent=2))


@repository.command()
@click.argument("destination", type=RepositoryPath(), metavar="DESTINATION")
@click.option("--public-url", metavar="URL", help="Where machines will read DESTINATION.")
@repository_option
@keys_option
def move(
    destination: Path,
    public_url: str | None,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Copy the repository to DESTINATION, to publish there from now on.

    DESTINATION is an s3://, gs:// or az:// URL. To leave a bucket, it can be a directory.

    Everything is copied, also the archived packages, sources and statements. Nothing is signed
    again. The source keeps its files, but refuses further changes. If the command is interrupted,
    run it again: it skips what has arrived.

    \b
    ./strake repository move s3://acme-os/releases --public-url https://os.example.org
    """
    # `Settings` rejects a malformed URL, before anything is copied.
    url = Settings(None if public_url is None else public_url.rstrip("/")).public_url
    source = open_repository(repository, keys, brand)
    store = Store(destination)
    with DelayedProgressBar("copying") as bar:
        moved = moves.move(source, destination, bar.set_total, bar.advance)
    if url:
        settings.change(store, lambda old: replace(old, public_url=url))
    click.echo(f"{destination} has {counted(moved.files, 'file')}, {megabytes(moved.size)}")
    try:
        moves.retire(source.store, destination)
    except (StrakeError, OSError) as error:
        log(f"warning: {source.store.directory} cannot be marked as moved: {error}")
    click.echo(
        f"{source.store.directory} keeps its files; from now on, publish only in the copy: "
        f"export STRAKE_REPOSITORY={shlex.quote(str(destination))}",
        err=True,
    )
    if (copies := served.load(source.store)) and copies.versions:
        log(
            f"warning: {', '.join(copies.versions)} gets no more changes; redirect it, or name it "
            "again with `repository configure --served`"
        )
    url = settings.load(store).public_url
    if not url:
        command = f"{_CONFIGURE} --repository {destination} --public-url URL"
        if store.is_bucket:
            log(f"warning: not checked as machines see it; set the URL: {command}")
        return
    try:
        _check(source, store, url)
    except public.NotPublicError as error:
        error.message = f"the files have arrived, but {error.message}"
        if error.command:
            error.command += f" --repository {destination}"
        raise


def _check(repository: Repository, store: Store, url: str, *, err: bool = False) -> int:
    """Check that `url` serves the files of `store`, and return their number.

    The list of files comes from the metadata of `repository`. For `probe`, `store` is that
    repository's own. For `move`, `repository` is the source, and `store` is the destination.

    The largest file is also requested by range, to check that the server supports range requests.
    """
    state = repository.state()
    names = [*live_files(state)] if state else []
    names += [f"metadata/{root.name}" for root in store.metadata.glob("*.root.json")]
    log(f"checking {counted(len(names), 'file')} through {url}")
    sizes = store.sizes(store.targets)
    largest = sorted(sizes.keys() & names, key=lambda name: (sizes[name], name))[-1:]
    paths = [store.directory / name for name in names]
    ranged = [store.directory / name for name in largest]
    count = public.check(store, url, paths, log, ranged)
    click.echo(f"{url} serves all {count} signed files", err=err)
    return count
