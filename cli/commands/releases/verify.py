"""`./strake verify`: verify a published repository against a trusted TUF root."""

import errno
import hashlib
import json
import shutil
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

import click

from cli.options.rebuilders import load_rebuilder_keys, rebuilders_option
from cli.options.release_options import (
    CHANNEL,
    REPOSITORY_DEFAULT,
    complete_versions,
    keys_option,
    now,
    pinned_root,
    source_location,
)
from cli.options.repository_reader import root_option
from cli.paths import resolve_from_caller
from cli.progress.byte_bar import DelayedProgressBar
from release.assurance.verify import (
    ApplyDelta,
    Omission,
    Rebuilders,
    ReleaseReport,
    Report,
    Selection,
)
from release.assurance.verify import verify as verify_release
from release.contents.delta.sandboxed import verify_delta
from release.publishing.export.oci import filters
from release.publishing.export.oci.contents import source_catalog
from release.repository.bucket import source_at
from services.lib import trust
from services.lib.cli.table import table_lines, table_row
from services.lib.release.version import BRANCHES, parse_version
from services.lib.text.plural import counted
from services.lib.text.sizes import megabytes
from tools.workspace import cache_dir


@click.command()
@click.argument("location", required=False)
@click.option(
    "--repository",
    metavar="LOCATION",
    envvar="STRAKE_REPOSITORY",
    help=f"Alternative to LOCATION.  {REPOSITORY_DEFAULT}",
)
@click.option(
    "--channel",
    "names",
    type=CHANNEL,
    multiple=True,
    help="Verify only this channel; may be repeated.",
)
@click.option("--version", shell_complete=complete_versions, help="Verify only this version.")
@click.option("--newest", is_flag=True, help="Verify only the newest release of each channel.")
@root_option
@click.option(
    "--reproduced-by",
    "min_rebuilders",
    default=0,
    help="Require this many trusted rebuilders for every file.  [default: 0]",
)
@rebuilders_option
@click.option(
    "--apply", "apply_deltas", is_flag=True, help="Also apply each delta, as a machine would."
)
@click.option("--fresh", is_flag=True, help="Discard the metadata cached for LOCATION.")
@click.option("--json", "as_json", is_flag=True, help="Print the report as JSON.")
@keys_option
def verify(
    location: str | None,
    repository: str | None,
    names: tuple[str, ...],
    version: str | None,
    newest: bool,
    root: Path | None,
    min_rebuilders: int,
    trusted: Path | None,
    apply_deltas: bool,
    fresh: bool,
    as_json: bool,
    keys: Path | None,
    brand: str,
) -> None:
    """Verify the repository at LOCATION, a directory, a bucket or a URL, against a TUF root.

    LOCATION defaults to the brand's repository: dist/repository or dist/repository-BRAND. A
    directory is verified offline. An OCI export, in a registry or a directory, works too, and
    may lack what its --since and --updates-only have left out.

    \b
    ./strake verify
    ./strake verify oci://registry.example.org/os
    ./strake verify https://alpha.release.example.org --newest

    The metadata must be signed as the root requires, must not have expired, and must not be older
    than metadata seen before. Every file must match its signed digest. Every signature and
    statement must cover these files and come from a signer listed in the metadata. Each channel
    must keep its published rules.

    Rebuilders' statements count if their key is in the metadata or in --rebuilders. Deltas are
    checked by digest like all other files. --apply also checks that each delta produces its target.

    The output has each channel's newest release, the releases with problems, and the number of the
    others. With --version, or with --newest and --channel, every check and file is listed. Exits
    with status 1 if verification fails.
    """
    if location in BRANCHES and not resolve_from_caller(Path(location)).exists():
        raise click.UsageError(f"LOCATION is a repository; for a channel, use --channel {location}")
    location = source_location(location or repository, brand)
    pinned = pinned_root(root, keys, brand)
    selection = Selection(names or None, parse_version(version) if version else None, newest)
    cache = _cache(location)
    if fresh:
        shutil.rmtree(cache, ignore_errors=True)
    with tempfile.TemporaryDirectory() as scratch, DelayedProgressBar("verifying") as bar:
        known = Rebuilders(load_rebuilder_keys(trusted), min_rebuilders)
        apply_delta = verify_delta if apply_deltas else None
        report = _verify(location, pinned, cache, selection, known, Path(scratch), bar, apply_delta)
    if as_json:
        click.echo(json.dumps(report.as_json(), indent=2))
    else:
        # List individual files only if specific releases were selected.
        _print(report, with_files=bool(version or (newest and names)))
    if not report.good:
        sys.exit(1)


def _verify(
    location: str,
    pinned: bytes,
    cache: Path,
    selection: Selection,
    known: Rebuilders,
    scratch: Path,
    bar: DelayedProgressBar,
    apply_delta: ApplyDelta | None,
) -> Report:
    source = source_at(location)
    try:
        with trust.session(cache, pinned, source, now()) as session:
            return verify_release(
                session,
                location,
                replace(selection, omitted=_omitted(session, selection)),
                scratch,
                bar.set_total,
                bar.advance,
                known,
                apply_delta,
            )
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise
        hint = "free space, or set XDG_CACHE_HOME to another directory"
        raise trust.TrustError(
            f"the disk of {cache} is full, so the metadata of {location} cannot be cached", hint
        ) from error
    except trust.RollbackError as error:
        hint = (
            "machines refuse this as a rollback attack; after restoring a backup, run `repository "
            "restore`; only for a new repository without machines, pass --fresh"
        )
        raise trust.RollbackError(error.message, hint) from error


def _omitted(session: trust.Session, selection: Selection) -> dict[str, Omission]:
    """Return what an OCI export has left out of each channel, or nothing for a full repository.

    The export's catalog records the filters that it was made with. The catalog is not signed, so it
    cannot excuse a file that an update needs. The filters are therefore narrowed: `even_current`,
    which drops releases that machines still install, is ignored, and only the kinds of files that
    install a new machine may be missing.
    """
    catalog = source_catalog(session)
    if not catalog:
        return {}
    omissions = {}
    for name in selection.channels or session.channel_names():
        offers = session.channel(name).offers
        recorded = filters.recorded(catalog, name)
        kept = replace(recorded, even_current=False).offers(offers)
        kinds = recorded.without_kinds
        if kinds:
            kinds = kinds & filters.installation_kinds()
        versions = frozenset(offer.version for offer in offers if offer not in kept)
        omissions[name] = Omission(versions, kinds, recorded.without_architectures)
    return omissions


def _cache(location: str) -> Path:
    """Return the metadata cache of a repository, which is needed to detect rollback attacks."""
    return cache_dir() / "trust" / hashlib.sha256(location.encode()).hexdigest()[:32]


def _print(report: Report, *, with_files: bool) -> None:
    _print_releases(report, with_files=with_files)
    _print_totals(report)
    _print_problems(report)


def _print_releases(report: Report, *, with_files: bool) -> None:
    # A channel's releases come newest first, so in reverse, the newest is the one that stays.
    newest = {release.channel: release for release in reversed(report.releases)}
    listed = [
        release
        for release in report.releases
        if with_files or release is newest[release.channel] or _is_notable(release)
    ]
    for release in listed:
        _print_release(release, with_files=with_files)
    if others := len(report.releases) - len(listed):
        click.echo(f"{counted(others, 'older release')} verified")
    for channel, version in report.left_out:
        click.echo(table_row((channel, version, "left out of the export"), (7, 11), gap=1))
    if not report.releases:
        click.echo("no release is offered")


def _print_totals(report: Report) -> None:
    if report.supplements:
        paths = {supplement.path for supplement in report.supplements}
        broken = paths & {problem.path for problem in report.metadata}
        files = counted(len(report.supplements), "file")
        click.echo(
            f"advisories and other supplements: {files}  {'broken' if broken else 'verified'}"
        )
    speed = ""
    if report.bytes_read > 10_000_000:
        speed = f", {_size(int(report.bytes_read / report.seconds)).strip()}/s"
    click.echo(
        f"root {report.root}, valid until {report.expires:%Y-%m-%d %H:%M} UTC; "
        f"{_size(report.bytes_read).strip()} read in {report.seconds:.1f} s{speed}"
    )


def _print_problems(report: Report) -> None:
    if report.test_keys:
        click.echo("warning: signed with publicly known test keys", err=True)
    for release in report.releases:
        for text in release.rebuilds.rejected:
            click.echo(f"not counted: {text}", err=True)
        for text in release.qualification_notes:
            click.echo(f"warning: {text}", err=True)
    for violation in report.violations:
        if violation.accepted:
            click.echo(f"warning: {violation.channel} breaks a rule: {violation}", err=True)
    for problem in report.problems:
        click.echo(f"error: {problem.path} {problem.message}", err=True)


def _print_release(release: ReleaseReport, *, with_files: bool) -> None:
    total_size = sum(file.size for file in release.files)
    count = len(release.files)
    state = "broken" if release.problems else "verified"
    cells = (release.channel, release.version, f"{count} files", _size(total_size))
    heading = table_row(cells, (7, 11, 10), right=(2,), gap=1)
    click.echo(f"{heading}  {state}{_reproduction_summary(release)}")
    if release.pruned:
        click.echo(f"  retention has removed {counted(len(release.pruned), 'file')}")
    if release.left_out:
        click.echo(f"  the export has left out {counted(len(release.left_out), 'disk image')}")
    for line in _qualification(release, in_full=with_files):
        click.echo(f"  {line}")
    if with_files:
        rows = [(file.name, _size(file.size), file.sha256) for file in release.files]
        rows += [(f"delta from {old}", _size(size), "") for old, size in release.deltas]
        for line in table_lines(rows):
            click.echo(f"  {line}")


def _is_notable(release: ReleaseReport) -> bool:
    return bool(release.problems or release.rebuilds.mismatched)


def _qualification(release: ReleaseReport, in_full: bool) -> list[str]:
    """Return the lines that say what a release has passed."""
    record = release.qualification
    if record is None:
        return []
    if in_full:
        return [f"check {finding.name}: {finding.describe()}" for finding in record.findings]
    return [record.summary()]


def _reproduction_summary(release: ReleaseReport) -> str:
    """Summarise a release's reproductions. Return an empty string if there are no statements."""
    tally = release.rebuilds
    reproductions = min((tally.count(file.name) for file in release.files), default=0)
    words = [f", reproduced by {counted(reproductions, 'rebuilder')}"] if reproductions else []
    if tally.mismatched:
        files = counted(len(tally.mismatched), "file")
        words.append(f"; NOT REPRODUCED: a trusted rebuilder got other digests for {files}")
    if tally.untrusted:
        words.append(f"; {counted(tally.untrusted, 'statement')} by an unknown key")
    if tally.rejected:
        words.append(f"; {counted(len(tally.rejected), 'statement')} not counted")
    return "".join(words)


def _size(count: int) -> str:
    return megabytes(count, "8.1f")
