"""`./strake publish-advisories`: publish the VEX documents and advisories of channels.

A VEX (Vulnerability Exploitability eXchange) document says which vulnerabilities affect a release.
A decision is an entry of the brand's audit.toml about a vulnerability.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import click

from cli.commands import schedule
from cli.commands.releases.effects import detail_log, verbose_option
from cli.hints import suggest
from cli.options.checkout import open_checkout
from cli.options.feeds import FeedFlags, feed_options, open_feeds
from cli.options.release_options import (
    CHANNEL,
    brand_dir,
    keys_option,
    now,
    open_repository,
    pinned_root,
    repository_option,
)
from cli.options.repository_reader import history_session
from cli.paths import assembled_product
from cli.progress.builds import log
from cli.publication import may_be_served_elsewhere
from release.assurance.advisories import names, publish, statements
from release.assurance.advisories.baseline import AuditBaseline
from release.assurance.advisories.publish import MAX_RELEASES, Outcome
from release.assurance.audit import assess, contents, settings
from release.assurance.audit.model import Basis, Contents, Report
from release.errors import RefusedError
from release.repository import Repository, RepositoryError
from release.rules.requests import RecordDecisions
from release.rules.version_lists import named_versions
from release.workflows.hotfix.checkout import Checkout
from services.lib.cli.table import format_table
from services.lib.errors import StrakeError
from services.lib.release import architectures, variants
from services.lib.release.version import Version, parse_version
from services.lib.text.plural import counted
from services.lib.text.times import rfc3339
from services.lib.trust import Session, TrustError
from services.lib.trust.layout import MAX_RECENT_RELEASES
from tools.brand import load_brand
from tools.workspace import repo_root


@click.command()
@click.argument("channels", nargs=-1, type=CHANNEL, metavar="[CHANNEL]...")
@click.option(
    "--releases",
    "count",
    type=click.IntRange(1, MAX_RELEASES),
    default=MAX_RECENT_RELEASES,
    show_default=True,
    help="Audit this many of each channel's newest releases.",
)
@feed_options
@click.option(
    "--daily",
    "scheduler",
    type=click.Choice(list(schedule.TEMPLATES)),
    help="Do not publish; print a systemd timer, cron line or CI job that publishes daily.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Publish even if the feeds are older than the last ones, or seem to be incomplete.",
)
@click.option(
    "--why",
    default="",
    help="The reason for publishing a decision that was retracted, or for retracting one that this"
    " checkout has never had. The reason is published.",
)
@click.option("--skip-empty", is_flag=True, help="Skip a CHANNEL without a release; do not fail.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@verbose_option
@repository_option
@keys_option
def publish_advisories(
    channels: tuple[str, ...],
    count: int,
    feed_flags: FeedFlags,
    scheduler: str | None,
    force: bool,
    why: str,
    skip_empty: bool,
    as_json: bool,
    verbose: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Audit the releases of each CHANNEL, and publish the result. Run this daily, and after a cut.

    Each flavor of each release gets an OpenVEX and a CSAF document for scanners, and a list for
    machines and update servers. Each channel gets an Atom feed. They are signed with the channel's
    key, and no new release is needed. Without CHANNEL, all channels that have releases are used.

    The findings are those of ./strake audit, with your decisions and their reasons. Everything
    becomes public. Open vulnerabilities do not change the exit status.

    \b
    ./strake publish-advisories
    ./strake publish-advisories stable --releases 3
    ./strake publish-advisories --daily systemd | sh     install a timer
    """
    if scheduler and (force or why):
        option = "--force" if force else "--why"
        raise click.UsageError(f"{option} is for one run, and cannot be combined with --daily")
    repo = open_repository(repository, keys, brand)
    selected_brand = load_brand(brand_dir(brand))
    if scheduler is not None:
        task = _daily_task(repo, channels, count, feed_flags, keys, brand, skip_empty=skip_empty)
        click.echo(schedule.TEMPLATES[scheduler](task), nl=False)
        return
    versions_by_channel = _releases(repo, channels, count, skip_empty=skip_empty)
    if not versions_by_channel:
        log(f"nothing to do: there is no release in {' or '.join(channels) or 'any channel'}")
        if as_json:
            click.echo(json.dumps({"releases": []}, indent=2))
        return
    for role in (*versions_by_channel, "snapshot", "timestamp"):
        repo.keys.signers(role)  # Fail, or ask for a passphrase, before the long work.
    config = settings.load(brand_dir(brand))
    decisions = _decisions(repo, tuple(versions_by_channel), config, brand, why)
    feeds = open_feeds(feed_flags, config)
    channel_of = {
        version: name for name, versions in versions_by_channel.items() for version in versions
    }
    root = pinned_root(None, keys, brand)

    detail = detail_log(verbose)
    log(f"audit {counted(len(channel_of), 'release')}")
    reports_of_decisions: list[Report] = []

    def reports() -> Iterator[Report]:
        with history_session(str(repo.store.directory), brand, root) as session:
            for number, version in enumerate(sorted(channel_of), 1):
                detail(f"audit {version}, {number}/{len(channel_of)}")
                for flavor_contents in contents.of_published(session, channel_of[version], version):
                    report = assess.assess(flavor_contents, feeds, config.decisions, now().date())
                    is_oldest_release = number == 1
                    if is_oldest_release and not force:
                        _require_complete_feeds(session, flavor_contents, report)
                    # Keep only what shows which decisions still match a finding.
                    by_decision = (f for f in report.findings if f.basis is Basis.DECISION)
                    reports_of_decisions.append(replace(report, findings=tuple(by_decision)))
                    yield report

    drafts = statements.drafts(reports(), now())
    idle_notes = assess.idle_decisions(config.decisions, reports_of_decisions, now().date())
    for note in dict.fromkeys(idle_notes):
        click.echo(f"warning: {note}", err=True)
    detail("sign and publish")
    outcomes = publish.publish(
        repo, selected_brand, drafts, versions_by_channel, now(), force=force, decisions=decisions
    )
    rows = [_row(selected_brand.id, outcome) for outcome in reversed(outcomes)]
    if as_json:
        click.echo(json.dumps({"releases": rows}, indent=2))
        return
    newest = {str(versions[0]) for versions in versions_by_channel.values()}
    _print_table(rows, newest, verbose=verbose)
    _warn_of_gaps(drafts)
    repo.deliver(click.get_current_context().params)
    _print_next_step(repo, versions_by_channel)


def _warn_of_gaps(drafts: Iterable[statements.Draft]) -> None:
    gaps: dict[str, set[Version]] = {}
    for draft in drafts:
        for gap in draft.assessment.gaps:
            gaps.setdefault(gap, set()).add(draft.version)
    for gap, versions in gaps.items():
        click.echo(f"warning: {named_versions(versions)}: {gap}", err=True)


def _print_next_step(repo: Repository, channels: Iterable[str]) -> None:
    for name in channels:
        click.echo(f"published {repo.store.directory / names.fixed_path(name, '')}")
    is_uploaded = not may_be_served_elsewhere(repo.store)
    text = "verify it" if is_uploaded else "verify it, and then upload the repository"
    suggest(text, command="./strake verify", err=True)


_HEADINGS = ("release", "flavor", "channels", "vulnerabilities", "statements", "revision")


def _print_table(rows: Sequence[Mapping[str, object]], newest: set[str], *, verbose: bool) -> None:
    """Print the rows of the channels' `newest` versions, or with `verbose`, all rows."""
    shown = [row for row in rows if verbose or row["version"] in newest]
    click.echo(format_table([_HEADINGS, *map(_cells, shown)]))
    if older := {row["version"] for row in rows} - {row["version"] for row in shown}:
        click.echo(f"and {counted(len(older), 'older release')}, which --verbose lists")


def _decisions(
    repo: Repository, channels: tuple[str, ...], config: settings.Settings, brand: str, why: str
) -> RecordDecisions:
    """Return the request to publish the checkout's decisions. Raises RefusedError.

    An outdated checkout must not undo what a colleague has published. For example, a colleague adds
    a decision and publishes it. This checkout has not pulled, and would drop that decision. So a
    request that changes the published decisions gets two facts, by which the repository's rules
    judge it:

    - `seen`: which of the dropped decisions this checkout's history once had. Those were deleted on
      purpose.
    - `obstacle`: why the checkout may be out of date, such as "is behind origin/main".
    """
    request = RecordDecisions(channels, {d.digest: d.label for d in config.decisions}, why=why)
    state = repo.state()
    published = repo.published(state, now()).decisions
    has_advisories = state and any(publish.as_of(state, name) for name in state.channel_names())
    changes_decisions = published.followed_by(request.decisions) != published
    # Finding the two facts contacts git's `origin`, so it is done only if something can be undone.
    if has_advisories and changes_decisions:
        root = brand_dir(brand).parents[2]  # The brand is in ROOT/os/brands/BRAND.
        checkout = open_checkout(root, brand)
        removed = published.current.keys() - request.decisions.keys()
        request = replace(
            request, seen=_once_committed(checkout, removed), obstacle=checkout.why_not_current()
        )
    repo.preview(state, request, now())  # Refuse now, before the long audit.
    return request


def _once_committed(checkout: Checkout, digests: set[str]) -> frozenset[str]:
    """Return those of the decisions' `digests` that audit.toml had in any commit up to HEAD."""
    tree = checkout.own
    path = checkout.brand_path / settings.FILE
    unseen = set(digests)
    commits = tree.log("HEAD", path) if tree.resolve("HEAD") else ()
    for commit in commits:
        if unseen and tree.has_path(commit.id, path):
            with suppress(StrakeError, UnicodeError):
                old = settings.parse(tree.read(commit.id, path), path)
                unseen -= {decision.digest for decision in old.decisions}
    return frozenset(digests - unseen)


def _require_complete_feeds(session: Session, release: Contents, report: Report) -> None:
    """Raise RefusedError if `report` lacks so much that the feeds seem to be incomplete.

    A truncated feed would make vulnerabilities vanish. Publishing notices that by comparing each
    audit with the advisories that were published before. But the oldest release of a run may never
    have had advisories. So its report is compared here with those of the nearest release that has.
    """
    # Damaged advisories must not stop this command, because it is the one that replaces them.
    with suppress(TrustError):
        baseline = AuditBaseline.read(session, parse_version(release.version))
        if problem := baseline.incompleteness(release, report, now()):
            hint = "check that the feeds are complete, or pass --force"
            raise RefusedError(f"{problem}; nothing was published", hint)


def _releases(
    repo: Repository, channels: Sequence[str], count: int, *, skip_empty: bool
) -> dict[str, list[Version]]:
    """Return the `count` newest versions of each channel. Raises RepositoryError.

    `channels` are those that the user has named. If there are none, all channels are used. With
    `skip_empty`, a channel without a release is no error, but a misspelled name still is.
    """
    state = repo.state()
    chosen = {}
    known_channels = state.channel_names() if state else repo.keys.keyring.channels
    for name in channels or known_channels:
        channel = state.channel(name) if state else None
        if channel and channel.offers:
            chosen[name] = [offer.version for offer in channel.offers[:count]]
    # Each channel that the user has named must have a release. If the user has named none, a
    # release in any one channel is enough.
    required: Iterable[str] = channels
    if not channels and not chosen:
        required = known_channels
    empty = [name for name in required if name not in chosen]
    if skip_empty:
        empty = [name for name in empty if name not in known_channels]
    if empty:
        raise RepositoryError(
            f"there is no release in {' or '.join(empty)}",
            "list the releases",
            command="./strake channels",
        )
    return chosen


def _row(brand: str, outcome: Outcome) -> dict[str, object]:
    draft = outcome.draft
    identifier = names.document_id(brand, draft.version, draft.flavor)
    return {
        "version": str(draft.version),
        **variants.named(draft.flavor).as_json(),
        "channels": list(outcome.channels),
        "vulnerabilities": len(draft.assessment.by_id),
        "statements": len(draft.statements),
        "revision": outcome.revision,
        "changed": outcome.changed,
        "as_of": rfc3339(draft.assessment.as_of),
        "openvex": names.openvex(identifier),
        "csaf": names.csaf(identifier),
        "gaps": list(draft.assessment.gaps),
    }


def _cells(row: Mapping[str, object]) -> tuple[object, ...]:
    channels = row["channels"]
    assert isinstance(channels, list)
    revision = f"{row['revision']}{'' if row['changed'] else ', unchanged'}"
    counts = row["vulnerabilities"], row["statements"]
    variant = variants.of(architectures.named(str(row["architecture"])), str(row["flavor"]))
    return row["version"], variant.name, ",".join(channels), *counts, revision


def _daily_task(
    repo: Repository,
    channels: Sequence[str],
    count: int,
    flags: FeedFlags,
    keys: Path | None,
    brand: str,
    *,
    skip_empty: bool,
) -> schedule.Task:
    """Return this invocation with absolute paths, so that it can run anywhere."""
    argv = [str((assembled_product() or repo_root()) / "strake"), "publish-advisories", *channels]
    argv += ["--brand", brand, "--repository", str(repo.store.directory.resolve())]
    if keys:
        argv += ["--keys", str(keys.resolve())]
    if count != MAX_RECENT_RELEASES:
        argv += ["--releases", str(count)]
    feeds = {
        "--debian-feed": flags.debian,
        "--kernel-feed": flags.kernel,
        "--python-feed": flags.python,
        "--kernel-rejected": flags.kernel_rejected,
        "--max-age": None if flags.max_age is None else f"{flags.max_age:.0f}s",
    }
    argv += [word for flag, value in feeds.items() if value for word in (flag, value)]
    if skip_empty:
        argv.append("--skip-empty")
    if flags.offline:
        argv.append("--offline")
    if flags.refresh:
        argv.append("--refresh-feeds")
    # The scheduler must pass on the variables that hold signing keys, as in the URI `env:NAME`.
    roles = {"snapshot", "timestamp", *(channels or repo.keys.keyring.channels)}
    uris = [entry.uri for entry in repo.keys.keyring.keys if roles.intersection(entry.roles)]
    secrets = [uri.removeprefix("env:") for uri in uris if uri.startswith("env:")]
    purpose = f"Publish the {brand} advisories"
    return schedule.Task(argv, f"advise-{brand}", purpose, secrets, hour=1)
