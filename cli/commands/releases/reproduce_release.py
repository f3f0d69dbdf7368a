"""`./strake reproduce VERSION`: rebuild a published release and sign a statement about it.

Without `--key`, the statement is signed with the publisher's own key, the *artifacts key*. That
statement is stored, but not counted, because the publisher's rebuild is not an independent one.
"""

import json
import os
import shutil
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import click

from cli.options.rebuilders import independent_tally, rebuilders
from cli.options.release_options import now, open_keys, open_repository, pinned_root, prompt_secret
from cli.options.repository_reader import history_session
from cli.paths import resolve_from_caller
from cli.progress.build_monitor import monitor_build
from cli.progress.builds import Durations
from cli.publication import passing_on_statements
from release.assurance.rebuilds import (
    Outcome,
    Store,
    Tally,
    compare,
    parse_report,
    rebuild,
    report,
    statement,
)
from release.assurance.rebuilds.published import PublishedRelease, find, find_in_session
from release.assurance.rebuilds.signer import self_verified
from release.contents.provenance.build_info import builder_id
from release.signing.keys import open_signer
from release.signing.sigstore import (
    SUFFIX,
    BundleError,
    KeySigner,
    parse_bundle,
    parse_statement,
)
from release.signing.sigstore.bundle import Envelope
from release.signing.sigstore.trusted import release_signers
from release.source_tree.git import WorkTree
from release.workflows.sources import archive
from services.lib import files
from services.lib.cli.table import format_table
from services.lib.release.version import Version
from services.lib.text.plural import counted
from services.lib.trust.statements import MAX_BYTES
from tools.brand import load_brand
from tools.workspace import cache_dir, repo_root, store_dir


@dataclass(frozen=True, slots=True)
class Options:
    """The command-line options of `reproduce` that apply to a release.

    Attributes:
        keys: the brand's key directory. `key` is the URI of the key that signs the statement.
        trusted: the directory with the public keys of further rebuilders (`--rebuilders`).
        add: another rebuilder's statement, to import in place of a rebuild.
    """

    repository: Path | None
    keys: Path | None
    brand: str
    trusted: Path | None
    key: str | None
    threshold: int
    status: bool
    add: Path | None
    as_json: bool


def reproduce_release(version: Version, options: Options) -> None:
    """Rebuild a release, sign a statement, and show the reproductions of each artifact.

    Exits with status 1 if the rebuild differs. With --status, exits with status 1 if any artifact
    has fewer reproductions than the threshold.
    """
    repo = open_repository(options.repository, options.keys, options.brand)
    trusted_verifier = rebuilders(options.trusted, repo.keys)
    published = find(repo, version, release_signers(repo.keys))
    store = Store(repo.store.directory)
    if options.add:
        statement_file = _read_statement(options.add, published)
        with passing_on_statements(repo):
            path = store.add(version, statement_file)
        click.echo(f"added: {path}", err=True)
    outcomes: tuple[Outcome, ...] = ()
    if not (options.status or options.add):
        signer = _signer(options)
        _restore_packages(published, repo.store.directory)
        with passing_on_statements(repo):
            outcomes = _rebuild(published, options, signer, partial(store.add, version))
    everyone = store.tally(published.manifest, trusted_verifier)
    tally = independent_tally(everyone, repo.keys)
    _show(published, outcomes, tally, options)
    if tally.signers != everyone.signers:
        click.echo("note: a rebuild that an artifacts key has signed is not counted", err=True)
    if outcomes:
        _conclude(version, outcomes)
    below_threshold = [
        a.name for a in published.manifest.artifacts if tally.count(a.name) < options.threshold
    ]
    if options.status and below_threshold:
        required = f"{options.threshold} rebuilders"
        click.echo(
            f"error: {len(below_threshold)} artifacts were reproduced by fewer than {required}",
            err=True,
        )
        sys.exit(1)


def reproduce_from_url(version: Version, url: str, options: Options) -> None:
    """Rebuild a release of someone else's repository, and save the statement for its publisher.

    Exits with status 1 if the rebuild differs.
    """
    if options.status or options.add or options.trusted or options.threshold != 1:
        raise click.UsageError(
            "--add, --status, --rebuilders and --threshold need a directory or a bucket, not a URL"
        )
    if not options.key:
        raise click.UsageError("pass --key, such as file:me.pem, to sign the statement")
    signer = _signer(options)
    keys = open_keys(options.keys, options.brand)
    root = pinned_root(None, options.keys, options.brand)
    with history_session(url, options.brand, root) as session:
        published = find_in_session(session, version, release_signers(keys))
    path = resolve_from_caller(Path(f"{published.brand}_{version}-rebuild{SUFFIX}"))
    if not os.access(path.parent, os.W_OK):
        raise click.UsageError(f"the statement cannot be written to {path.parent}")

    def save(bundle: bytes) -> Path:
        files.write(path, bundle)
        return path

    outcomes = _rebuild(published, options, signer, save)
    if options.as_json:
        digests = {artifact.name: artifact.sha256 for artifact in published.manifest.artifacts}
        rows = [{"name": o.name, "sha256": digests[o.name], "same": o.reproduced} for o in outcomes]
        click.echo(json.dumps({"version": str(version), "artifacts": rows}, indent=2))
    _conclude(version, outcomes)


def _conclude(version: Version, outcomes: tuple[Outcome, ...]) -> None:
    """Say whether all artifacts were reproduced, and exit with status 1 if not."""
    if differ := [outcome.name for outcome in outcomes if not outcome.reproduced]:
        names = ", ".join(differ[:3]) + (" …" if len(differ) > 3 else "")
        count = f"{len(differ)} of {len(outcomes)} artifacts"
        click.echo(f"error: {count} were not reproduced: {names}", err=True)
        click.echo(f"hint: the rebuild is kept in {_work_dir(version)}", err=True)
        sys.exit(1)
    click.echo(f"all {len(outcomes)} artifacts were reproduced", err=True)


def _read_statement(path: Path, published: PublishedRelease) -> bytes:
    """Read a rebuilder's statement and check that it is about this release.

    Its signature must fit the key that it names. Whether that key is trusted is not checked here.

    Raises:
        ReleaseError: the file is unreadable, is not a statement, or is about another release.
    """
    try:
        with resolve_from_caller(path).open("rb") as file:
            data = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise BundleError(f"no statement in {path}: {error.strerror}") from error
    if len(data) > MAX_BYTES:
        raise BundleError(f"{path} is not a statement, which has at most 1 MiB")
    bundle = parse_bundle(data, str(path))
    content = bundle.content
    if not isinstance(content, Envelope):
        raise BundleError(f"{path} is the signature of a file, not a statement")
    rebuild_report = parse_report(parse_statement(content.payload, str(path)), str(path))
    if rebuild_report.release != published.manifest.digest:
        raise BundleError(f"{path} is not about release {published.manifest.version}")
    # Only a rebuilder's newest statement counts. One that is dated next year would outrank every
    # correction until then.
    if rebuild_report.is_ahead_of(now()):
        raise BundleError(
            f"{path} is dated in the future, so its author could not correct it",
            "check this host's clock, and have the rebuilder check theirs",
        )
    # A bundle's `hint` identifies the key that signed it. A keyless signature has none.
    if bundle.hint is not None:
        self_verified(bundle, str(path))
    if different := rebuild_report.different:
        count = counted(len(different), "artifact")
        click.echo(f"warning: this rebuilder did not reproduce {count}: {different[0]}", err=True)
    return data


def _restore_packages(published: PublishedRelease, repository: Path) -> None:
    """Fill the store from the repository's archive, since Debian may have deleted the packages."""
    tree = WorkTree(repo_root())
    packages = archive.locked_at(tree, published.commit, published.brand)
    if count := archive.restore(packages, repository, store_dir()):
        click.echo(f"took {counted(count, 'package')} from the repository's archive", err=True)


def _rebuild(
    published: PublishedRelease, options: Options, signer: KeySigner, save: Callable[[bytes], Path]
) -> tuple[Outcome, ...]:
    """Rebuild a release in a clean clone, and pass the signed statement to `save`.

    The statement is saved even if artifacts differ. The clone is then kept for inspection.
    """
    root = repo_root()
    version = published.manifest.version
    work = _work_dir(version)
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    log = work / "build.log"
    brand = load_brand(root / "os/brands" / options.brand)
    text = f"rebuilding {version} from {published.commit[:12]}, in a clean clone; see {log}"
    with monitor_build(
        text, work / "cache", log, Durations(cache_dir() / "durations-again.json")
    ) as on_line:
        digests = rebuild(
            WorkTree(root), published.commit, published.manifest, published.brand, work, on_line
        )
    rebuild_report = report(published.manifest, published.commit, builder_id(brand), digests, now())
    path = save(signer.sign_statement(statement(rebuild_report)))
    click.echo(f"signed statement: {path}", err=True)
    outcomes = compare(published.manifest, digests)
    if all(outcome.reproduced for outcome in outcomes):
        shutil.rmtree(work, ignore_errors=True)
    return outcomes


def _work_dir(version: Version) -> Path:
    """Return the directory for a rebuild's clone and caches."""
    return cache_dir() / "reproduce" / str(version)


def _signer(options: Options) -> KeySigner:
    """Return a signer for `--key`, or else for the release's artifacts key."""
    if options.key:
        return KeySigner(open_signer(options.key, resolve_from_caller(Path(".")), prompt_secret))
    repo = open_repository(options.repository, options.keys, options.brand)
    return KeySigner(repo.keys.signers("artifacts")[0])


def _show(
    published: PublishedRelease,
    outcomes: tuple[Outcome, ...],
    tally: Tally,
    options: Options,
) -> None:
    # This is empty with --status or --add, which rebuild nothing. "same" is then null.
    reproduced_here = {outcome.name: outcome.reproduced for outcome in outcomes}
    if options.as_json:
        rows = [
            {
                "name": artifact.name,
                "sha256": artifact.sha256,
                "same": reproduced_here.get(artifact.name),
                "rebuilders": sorted(tally.signers.get(artifact.name, ())),
                "differs_for": sorted(tally.mismatched.get(artifact.name, ())),
            }
            for artifact in published.manifest.artifacts
        ]
        click.echo(
            json.dumps({"version": str(published.manifest.version), "artifacts": rows}, indent=2)
        )
        return
    table = [("artifact", "rebuilders")]
    for artifact in published.manifest.artifacts:
        mark = f"{tally.count(artifact.name)} of {options.threshold} required"
        if tally.mismatched.get(artifact.name) or reproduced_here.get(artifact.name) is False:
            mark += ", NOT reproduced by a rebuilder"
        table.append((artifact.name, mark))
    click.echo(format_table(table))
    if tally.untrusted:
        click.echo(f"{tally.untrusted} more statements by unknown keys: see --rebuilders", err=True)
    for text in tally.rejected:
        click.echo(f"not counted: {text}", err=True)
