"""`./strake audit`: list the known vulnerabilities of channels, releases or the work tree.

The *baseline* is what the repository has already published: advisories and decisions. Without
`--force`, the audit refuses two kinds of input that could make it pass wrongly:

- Feeds that lack most of the vulnerabilities in the published advisories.
- An audit.toml that is more lenient than the published decisions. For example, it still has a
  "not affected" that has been retracted since, or it lacks a published "affected".
"""

import gc
import json
import os
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path

import click

from cli.builds import run_build
from cli.hints import shell_path, with_caller_options
from cli.options.architectures import ARCHITECTURE, FLAVOR
from cli.options.feeds import FeedFlags, feed_options, open_feeds
from cli.options.release_options import brand_dir, complete_versions, keys_option, now, pinned_root
from cli.options.repository_reader import history_session, location_option, root_option
from cli.paths import resolve_from_caller
from release.assurance.advisories.baseline import AuditBaseline
from release.assurance.audit import assess, contents, fields, output, settings
from release.assurance.audit.model import PYPI, AuditError, Contents, Report, Severity
from release.assurance.audit.settings import FailOn, Threshold
from release.branding.brand import holds
from release.contents.artifacts import artifact_set
from release.manifest import Artifact, Kind, Manifest, describe_file
from release.repository import RepositoryError
from release.signing.keys import KeysError
from release.source_tree import versions
from services.lib.release import variants
from services.lib.release.version import LINE_NAME, Version, parse_version
from services.lib.trust import Session, TrustError
from services.lib.trust.layout import CHANNELS
from tools.brand import load_brand
from tools.workspace import repo_root

FAILED_STATUS = 3
"""The exit status of an audit that ran, and found vulnerabilities at or above the threshold."""

_VERSION = re.compile(r"[0-9]+\.[0-9]+\.[0-9]+")


@dataclass(frozen=True, slots=True)
class _Subject:
    """A release or the work tree, with the packages of each flavor that is to be audited."""

    title: str
    channels: tuple[str, ...]
    flavors: tuple[Contents, ...]
    baseline: AuditBaseline = field(default_factory=AuditBaseline)


def _complete(context: click.Context, parameter: click.Parameter, prefix: str) -> list[str]:
    channels = [name for name in CHANNELS if name.startswith(prefix)]
    return [*channels, *complete_versions(context, parameter, prefix)]


@click.command()
@click.argument(
    "names", metavar="[CHANNEL|VERSION|DIRECTORY]...", nargs=-1, shell_complete=_complete
)
@click.option("--flavor", type=FLAVOR, help="Audit only this flavor.")
@click.option("--arch", type=ARCHITECTURE, help="Audit only this architecture.")
@click.option(
    "--cve",
    "wanted",
    metavar="ID",
    multiple=True,
    help="Audit only this vulnerability, and explain its status. Repeatable.",
)
@click.option(
    "--all",
    "everything",
    is_flag=True,
    help="List every finding with its reason. With --json, add the fixed ones.",
)
@click.option(
    "--fail-on",
    type=click.Choice([choice.value for choice in FailOn]),
    help="Fail for what Debian has fixed, for all that applies, or never.  [default: fixable]",
)
@click.option(
    "--severity",
    type=click.Choice(settings.SEVERITIES),
    help="The lowest severity that fails. Unrated findings always count.  [default: low]",
)
@click.option("--force", is_flag=True, help="Go on despite incomplete feeds or outdated decisions.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@feed_options
@location_option
@root_option
@keys_option
def audit(
    names: tuple[str, ...],
    flavor: str | None,
    arch: str | None,
    wanted: tuple[str, ...],
    everything: bool,
    fail_on: str | None,
    severity: str | None,
    force: bool,
    as_json: bool,
    feed_flags: FeedFlags,
    repository: str | None,
    root: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """List the known vulnerabilities of releases, by source package.

    A channel stands for its newest release. Without an argument, the work tree is built and
    audited. The packages are compared with Debian's security tracker, and the kernel also with its
    own CVE records. Python packages are compared with OSV. The brand's audit.toml has your
    decisions, and other defaults for the options. VERSION may be a withdrawn release.

    \b
    ./strake audit stable                      what is open, and what Debian has fixed
    ./strake audit alpha beta stable --json
    ./strake audit 400.2.0 --cve CVE-2025-31133

    Exits with status 3 if a finding reaches the threshold, and with 1 if a feed is missing,
    unreadable, stale, or lacks most of the vulnerabilities that were published for a release.
    """
    _pause_garbage_collector()
    ids = _checked_ids(wanted)
    config = settings.load(brand_dir(brand))
    threshold = Threshold(
        FailOn(fail_on or config.threshold.fail_on), Severity(severity or config.threshold.severity)
    )
    # A hold keeps a Debian package at its version, and the report names it because updates will not
    # fix that package. The brands of one tree share the base's lock, so all their holds apply.
    brands = {path.parent for path in brand_dir(brand).parent.glob("*/brand.toml")}
    all_holds = holds.load(sorted({brand_dir(brand), *brands}), now().date())
    variant_names = _variant_names(flavor, arch)
    subjects = _subjects(names, variant_names, repository, root, keys, brand)
    feeds = open_feeds(feed_flags, config)  # before the build, which can take long
    time = now()
    audits = []
    for subject in subjects or [_work_tree(brand, variant_names)]:
        for problem in subject.baseline.leniencies(config.decisions):
            _refuse(problem, "pull, or publish your change with `publish-advisories`", force=force)
        for packages in subject.flavors:
            report = assess.assess(packages, feeds, config.decisions, time.date())
            if problem := subject.baseline.incompleteness(packages, report, time):
                _refuse(problem, "check that the feeds are complete", force=force)
            audits.append(output.Audit(subject.title, subject.channels, _narrowed(report, ids)))
    reports = [audited.report for audited in audits]
    decisions = [decision for decision in config.decisions if not ids or decision.id in ids]
    # Note the decisions that have expired, or that change no finding.
    notes = list(assess.idle_decisions(decisions, reports, time.date()))
    mentioned = {name for report in reports for finding in report.findings for name in finding.ids}
    for name in sorted(ids - mentioned):
        notes.append(assess.why_no_finding(name, feeds))
    result = output.Result(audits, feeds.info, threshold, time, notes, all_holds)
    _print(result, as_json=as_json, everything=everything, detailed=bool(ids))
    _exit_if_failed(result, brand)


def _pause_garbage_collector() -> None:
    # Feeds and SBOMs are millions of objects, which the garbage collector would scan repeatedly.
    if gc.isenabled():
        gc.disable()
        click.get_current_context().call_on_close(gc.enable)


def _narrowed(report: Report, ids: frozenset[str]) -> Report:
    """Keep only the findings about `ids`, if any are given."""
    if not ids:
        return report
    return replace(report, findings=tuple(f for f in report.findings if ids.intersection(f.ids)))


def _variant_names(flavor: str | None, arch: str | None) -> tuple[str, ...]:
    """Return the names of the variants that `--flavor` and `--arch` select.

    If neither option is given, the result is empty. Throughout this module, that means all
    variants.
    """
    names = tuple(
        variant.name
        for variant in variants.ALL
        if flavor in (None, variant.flavor) and arch in (None, variant.architecture.name)
    )
    if not names:
        raise click.UsageError(f"{arch} has only the metal flavor: leave out --flavor")
    return names if flavor or arch else ()


def _lacking(title: str, variant_names: Sequence[str]) -> AuditError:
    """Return the error for a release or a brand that has none of the selected variants."""
    first = variants.named(variant_names[0])
    option = "--flavor" if first.is_x86 else "--arch"
    return AuditError(f"{title} has no {first.title}", f"leave out {option}")


def _checked_ids(wanted: Sequence[str]) -> frozenset[str]:
    """Return the IDs of all `--cve` options, each of which may be a list with commas."""
    ids = frozenset(name.strip().upper() for listed in wanted for name in listed.split(","))
    for name in ids:
        if not (re.fullmatch(fields.ID, name) and "-" in name):
            raise click.BadParameter(
                f"{name!r} is not an ID such as CVE-2026-12345", param_hint="--cve"
            )
    return frozenset(map(_as_in_feeds, ids))


def _as_in_feeds(name: str) -> str:
    """Return an uppercase ID as the feeds spell it. Only GitHub's IDs differ.

    A user may copy GHSA-2C3F-4G5H6J7M from a machine, which shows it in uppercase and without the
    last hyphen. The feeds have GHSA-2c3f-4g5h-6j7m.
    """
    if parts := re.fullmatch(r"GHSA-(\w{4})-(\w{4})-?(\w{4})", name):
        return f"GHSA-{'-'.join(parts.groups()).lower()}"
    return name


def _subjects(
    names: Sequence[str],
    variant_names: Sequence[str],
    repository: str | None,
    root: Path | None,
    keys: Path | None,
    brand: str,
) -> list[_Subject]:
    """Read the releases that the arguments name: channels, versions or directories.

    A release appears once, even if several arguments name it, as `beta stable` may. The repository
    is opened only when it is first needed.
    """
    subjects: dict[object, _Subject] = {}  # by a directory's name, or by version
    with ExitStack() as stack:

        @cache
        def session() -> Session:
            trusted = pinned_root(root, keys, brand)
            return stack.enter_context(history_session(repository, brand, trusted))

        def is_channel(name: str) -> bool:
            """Return whether an argument is a channel. alpha, beta and stable need no repository.

            A brand's own channel, such as lts2027, is looked up in the repository, unless a
            directory has that name. `LINE_NAME` matches only the names that such a channel can
            have.
            """
            if LINE_NAME.matches(name) and not resolve_from_caller(Path(name)).is_dir():
                with suppress(RepositoryError):
                    return name in session().channel_names()
            return name in CHANNELS

        for name in dict.fromkeys(names):
            if not is_channel(name) and not _VERSION.fullmatch(name):
                of_directory = contents.of_directory(_directory(name), variant_names)
                subject = _subject(name, of_directory, variant_names)
                baseline = _baseline(session, parse_version(of_directory[0].version))
                subjects[name] = replace(subject, baseline=baseline)
                continue
            channel, version = _locate(session(), name)
            if version not in subjects:
                subject = _published_subject(session(), channel, version, variant_names)
                subjects[version] = replace(subject, baseline=_baseline(session, version))
            if name == channel:  # The argument was a channel, so the report names that channel.
                subject = subjects[version]
                subjects[version] = replace(subject, channels=(*subject.channels, name))
    return list(subjects.values())


def _published_subject(
    session: Session, channel: str, version: Version, variant_names: Sequence[str]
) -> _Subject:
    """Read a release from the repository. `channel` is "" if the release has been withdrawn."""
    if channel:
        offered = contents.of_published(session, channel, version, variant_names)
        return _subject(str(version), offered, variant_names)
    withdrawn = contents.of_withdrawn(session, version, variant_names)
    return _subject(f"{version} (withdrawn)", withdrawn, variant_names)


def _baseline(session: Callable[[], Session], version: Version) -> AuditBaseline:
    """Return the published advisories and decisions, or an empty baseline if there are none.

    When `./strake qualify` runs the audit as a check, the audit has no access to the repository.
    The runner has then saved the baseline in the directory that STRAKE_SUBJECT names.
    """
    if subject := os.environ.get("STRAKE_SUBJECT"):
        return AuditBaseline.load(Path(subject))
    try:
        return AuditBaseline.read(session(), version)
    except TrustError as error:
        click.echo(f"warning: the feeds are not compared with the advisories: {error}", err=True)
    except RepositoryError, KeysError:
        pass  # A directory can be audited without a repository.
    return AuditBaseline()


def _refuse(problem: str, remedy: str, *, force: bool) -> None:
    """Raise AuditError for an input that could make the audit pass wrongly. `force` only warns."""
    if not force:
        raise AuditError(problem, f"{remedy}, or pass --force")
    click.echo(f"warning: {problem}", err=True)


def _subject(title: str, flavors: tuple[Contents, ...], variant_names: Sequence[str]) -> _Subject:
    if not flavors:
        raise _lacking(title, variant_names)
    return _Subject(title, channels=(), flavors=flavors)


def _directory(name: str) -> Path:
    """Return the directory that an argument names. A word such as `stabel` is a UsageError."""
    path = resolve_from_caller(Path(name))
    is_meant_as_directory = bool(name) and (os.sep in name or path.is_dir())
    if not is_meant_as_directory:
        raise click.UsageError(
            f"{name!r} is not a channel ({', '.join(CHANNELS)}), a version or a directory"
        )
    return path


def _locate(session: Session, name: str) -> tuple[str, Version]:
    """Return the channel and the version of a release. `name` is a channel or a version.

    The channel is "" for a version that was withdrawn, and that no channel offers any more.
    """
    if not _VERSION.fullmatch(name):
        if (offer := session.channel(name).current) is None:
            raise AuditError(f"{name} has no release", "list them", command="./strake channels")
        return name, offer.version
    version = parse_version(name)
    for channel in session.channel_names():
        if session.channel(channel).offer(version):
            return channel, version
    withdrawn = (
        entry for channel in session.channel_names() for entry in session.channel(channel).withdrawn
    )
    if any(entry.version == version for entry in withdrawn):
        return "", version
    raise AuditError(f"no channel contains {version}", "list the releases", command="./strake log")


def _work_tree(name: str, variant_names: Sequence[str]) -> _Subject:
    """Build the SBOMs of the work tree, and read them like those of a release."""
    root = repo_root()
    brand = load_brand(brand_dir(name))
    version = versions.load(root).version
    chosen = [
        variant for variant in brand.variants if not variant_names or variant.name in variant_names
    ]
    if not chosen:
        raise _lacking(brand.name, variant_names)
    specs = artifact_set(root, brand, version).specs
    needed = [
        spec for spec in specs if any(contents.is_needed(spec.kind, variant) for variant in chosen)
    ]
    run_build(*dict.fromkeys(spec.address for spec in needed))
    paths = {spec.name: spec.path(root) for spec in needed}

    def artifacts() -> Iterator[Artifact]:
        for spec in needed:
            yield replace(describe_file(paths[spec.name], spec.kind), name=spec.name)
        # A variant is audited only if the manifest lists that variant's slot (its root file system
        # image). An audit never reads a slot, so slots get a dummy digest, and are not built.
        slots = {variant.kind(Kind.SLOT) for variant in chosen}
        yield from (
            Artifact(spec.name, "0" * 64, 0, spec.kind) for spec in specs if spec.kind in slots
        )

    manifest = Manifest(version, tuple(artifacts()))
    flavors = contents.of_release(
        manifest, lambda file: paths[file.name].read_bytes(), variant_names
    )
    return _Subject("The work tree", channels=(), flavors=flavors)


def _print(result: output.Result, *, as_json: bool, everything: bool, detailed: bool) -> None:
    if as_json:
        json.dump(output.as_json(result, everything=everything or detailed), sys.stdout, indent=1)
        print(flush=True)
    else:
        click.echo("\n".join(output.as_text(result, everything=everything, detailed=detailed)))


def _exit_if_failed(result: output.Result, brand: str) -> None:
    if not (failing := result.failing()):
        return
    is_one = len(failing) == 1
    limit = result.threshold
    what = f"{failing[0]} fails" if is_one else f"{len(failing):,} vulnerabilities fail"
    update = with_caller_options("./strake bump", {"brand": brand})
    click.echo(
        f"error: {what} the audit (--fail-on {limit.fail_on} --severity {limit.severity})\n"
        f"hint: get Debian's fixes with `{update}`, or record a decision in "
        f"{shell_path(brand_dir(brand) / settings.FILE)}",
        err=True,
    )
    findings = (finding for audit in result.audits for finding in audit.report.findings)
    if any(finding.source.startswith(PYPI) and limit.counts(finding) for finding in findings):
        click.echo("hint: update the Python packages with `./strake lock --python`", err=True)
    sys.exit(FAILED_STATUS)
