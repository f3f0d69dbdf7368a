"""`./strake cut`: build, sign and publish a release of the current commit.

`release.workflows.cut` does the work. This module gives it the real builds, boots and signers, and
then tags the commit and prints the result.

`checkout.own` is the git repository that the user works in, and `checkout.built` is the tree that
is built. They differ only for a product, whose files are merged with Strake's sources in the cache.
"""

import sys
import textwrap
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import click

from cli.builds import run_build
from cli.commands.releases.effects import (
    detail_log,
    effect_options,
    log_without_repeats,
    offer_fields,
    report_change,
    verbose_option,
)
from cli.commands.releases.gate import (
    parse_waiver,
    print_admission,
    staged_qualifier,
    waiver_options,
)
from cli.commands.releases.package import make_packages
from cli.hints import suggest
from cli.option_sections import SectionedCommand
from cli.options.channel_name import require_channel
from cli.options.checkout import open_checkout, warn_if_unsupported
from cli.options.quantities import Percentage
from cli.options.rebuilders import independent_tally, rebuilders, rebuilders_option
from cli.options.release_options import (
    CHANNEL,
    barrier_option,
    brand_dir,
    keys_option,
    now,
    open_or_create_repository,
    prompt_secret,
    repository_option,
)
from cli.paths import CallerPath
from cli.progress.builds import log
from cli.progress.byte_bar import DelayedProgressBar
from cli.progress.download_bar import download_bar
from release.assurance.rebuilds import Store, Tally
from release.branding.brand.packages import debian_architectures
from release.contents import written_notes
from release.contents.delta.sandboxed import generate_delta
from release.errors import RefusedError
from release.manifest import Policy
from release.repository import Payload, Repository
from release.repository.last_seen import LastSeen
from release.signing.keys import has_own_keys, open_rsa
from release.signing.sigstore import ArtifactSigner, KeySigner, find_token, keyless_signer
from release.source_tree import versions
from release.source_tree.git import GitError
from release.workflows import cut as cuts
from release.workflows.comparison.guard import Guard
from release.workflows.cut.boot import boot_problems
from release.workflows.cut.cut import hold_check, plan_cut
from release.workflows.cut.push import push_commit, require_pushable
from release.workflows.hotfix import contents
from release.workflows.hotfix.checkout import Checkout
from release.workflows.qualify import runs
from release.workflows.sources import archive
from services.lib.cli.table import table_lines
from services.lib.errors import StrakeError
from services.lib.release.version import Version, parse_version
from services.lib.text import textfile
from services.lib.text.plural import counted
from services.lib.text.sizes import megabytes
from tools.brand import Brand, load_brand
from tools.workspace import repo_root, store_dir

_HELP_SECTIONS = {
    "Version and rollout": ("--version", "--rollout", "--barrier"),
    "Repository and keys": (
        "--brand",
        "--repository",
        "--new-repository",
        "--keys",
        "--trust-config",
        "--rebuilders",
    ),
    "Waivers": ("--waive", "--why"),
}


@click.command(cls=SectionedCommand, sections=_HELP_SECTIONS)
@click.argument("channel", type=CHANNEL, metavar="CHANNEL")
@click.option("--version", "requested", help="Cut this version instead of the next one.")
@barrier_option
@click.option(
    "--rollout",
    type=Percentage(),
    help="Percentage of machines to offer it to.  "
    "[default: 100, or for a hotfix, that of the release that it fixes]",
)
@click.option(
    "--trust-config",
    type=CallerPath(dir_okay=False),
    envvar="STRAKE_SIGSTORE_CONFIG",
    help="Trust config of a private Sigstore instance, for keyless signing.",
)
@waiver_options
@repository_option
@keys_option
@rebuilders_option
@click.option(
    "--new-repository", is_flag=True, help="Create a repository although the brand has releases."
)
@click.option(
    "--push", is_flag=True, help="Push the commits to origin before publishing, and then the tag."
)
@effect_options
@verbose_option
def cut(
    channel: str,
    requested: str | None,
    barrier: str | None,
    rollout: int | None,
    trust_config: Path | None,
    waive: tuple[str, ...],
    why: str,
    repository: Path | None,
    keys: Path | None,
    brand: str,
    trusted: Path | None,
    new_repository: bool,
    push: bool,
    dry_run: bool,
    as_json: bool,
    verbose: bool,
) -> None:
    """Cut a release of the current commit and publish it in CHANNEL.

    Picks the next version and commits it, builds and checks every artifact, writes the SBOMs and
    provenance, signs the release, and adds it to the repository directory. Any static web server
    can serve that directory. If a step fails, nothing is published. Otherwise the commit gets the
    tag vVERSION, which you push.

    The Debian packages that the build used are archived in .packages in the repository.

    CHANNEL is alpha, beta, stable, or a channel that the brand defines. A cut into any but alpha
    also qualifies its staged files, as ./strake qualify would. A cut is refused if the channel
    would lose a fix or get an older package, unless a hold or a waiver gives the reason.

    The release notes start with the files that have been added to the brand's directory
    release-notes since the previous release. On a branch that is neither the main one nor a hotfix
    branch, the command asks before it cuts. In a script, it only warns.

    \b
    ./strake cut alpha
    ./strake cut beta --brand acme --repository /srv/acme
    """
    root = repo_root()
    selected = load_brand(brand_dir(brand))
    repo = open_or_create_repository(repository, keys, brand)
    require_channel(channel, selected, repo.keys.keyring)
    # A long-term channel normally stays on one first number, such as 400.x. An explicit --version
    # allows it to change to another, such as 500.x.
    waiver = parse_waiver(waive, why, move_line=bool(requested))
    say = log_without_repeats()
    detail = detail_log(verbose)
    checkout = open_checkout(root, brand)
    if not (new_repository or repo.store.exists()):
        _require_first_release(checkout, selected, repo)
    warn_if_unsupported(selected, channel, now())
    request = cuts.Request(
        root=root,
        brand=selected,
        channel=channel,
        repository=repo,
        signing=lambda: _signer(repo, trust_config),
        boot_signing=lambda: open_rsa(selected.keys.key_uri, selected.directory, prompt_secret),
        now=now(),
        version=parse_version(requested) if requested else None,
        policy=Policy(parse_version(barrier) if barrier else None, rollout),
        guard=Guard(repo.store, checkout, say),
        waiver=waiver,
    )
    _confirm_branch(checkout, channel, may_ask=not dry_run)
    if dry_run:
        version, change = plan_cut(request)
        report_change(
            repo, change, "", as_json=as_json, fields=offer_fields(change, channel, version)
        )
        return
    _suggest_migrating_notes(checkout, selected)
    if push:
        require_pushable(checkout.own)
    # --push sends every tag that is added from here on, including that of an interrupted cut.
    earlier_tags = checkout.release_tags().keys()
    _tag_interrupted_cut(checkout, selected, repo)
    # `staged_qualifier` fills in the jobs, from the checks that the channel requires.
    checks = runs.Request(root, selected, repo.keys, channel, jobs=(), clock=now)
    with DelayedProgressBar("publishing") as bar:
        effects = cuts.SideEffects(
            build=_build,
            package=make_packages,
            boot_test=boot_problems,
            log=say,
            detail=detail,
            clock=now,
            progress=bar.advance,
            on_total=bar.set_total,
            generate_delta=partial(_generate_delta, say, bar),
            archive=lambda: _archive(root, selected, repo, detail),
            restore=lambda: _restore(checkout, selected, repo),
            qualify=staged_qualifier(repo, checks, waiver, verbose=verbose),
        )
        if push:
            effects = _with_push(effects, request, checkout)
        result = cuts.cut(request, effects)
    tag = _tag(checkout, selected, result, repo)
    if tag:
        detail(f"tagged the commit as {tag}")
    if push:
        _push_tags(checkout, sorted(checkout.release_tags().keys() - earlier_tags), result.version)
    # Count the rebuilders that have reproduced each artifact, apart from the publisher itself.
    # `trusted` is the directory of --rebuilders, with further public keys.
    full_tally = Store(repo.store.directory).tally(result.manifest, rebuilders(trusted, repo.keys))
    tally = independent_tally(full_tally, repo.keys)
    if verbose and not as_json:
        _print_details(result, tally)
    print_admission(result.qualification, channel)
    if not as_json:
        _suggest_next_steps(checkout, result.version, unpushed_tag=None if push else tag)
    size = megabytes(sum(artifact.size for artifact in result.manifest.artifacts))
    summary = f"{result.version} is in {channel}, {size}, published in {repo.store.directory}"
    fields = _as_json(result, tally) | offer_fields(result.change, channel, result.version)
    fields["tag"] = tag
    report_change(repo, result.change, summary, as_json=as_json, fields=fields, err=True)


def _with_push(
    effects: cuts.SideEffects, request: cuts.Request, checkout: Checkout
) -> cuts.SideEffects:
    # A hold keeps a Debian package at its version. A colleague may push a new hold to
    # origin during the build. `check` then refuses the release if it has a newer version of
    # that package.
    check = hold_check(request).require_allowed_by
    return replace(
        effects, push=lambda commit: push_commit(checkout.own, checkout.find(commit), check)
    )


def _generate_delta(
    say: Callable[[str], None], bar: DelayedProgressBar, old: Payload, new: Payload, path: Path
) -> str | None:
    say(f"generate the deltas to {new.version}, which takes minutes")
    bar.show_step(f"generating the delta from {old.version}")
    return generate_delta(old, new, path)


def _confirm_branch(checkout: Checkout, channel: str, *, may_ask: bool) -> None:
    """Warn if HEAD is on neither the main branch nor a hotfix branch.

    With `may_ask`, a user at a terminal must also confirm the cut. Raises RefusedError if the user
    declines.
    """
    # `place` describes HEAD for the warning. It is "" on the main branch and on a hotfix branch.
    if not (place := checkout.side_branch()):
        return
    log(f"warning: this cuts {place}")
    if may_ask and _is_terminal() and not click.confirm(f"Publish it in {channel}?", err=True):
        raise RefusedError("nothing was cut", "switch to your main branch, or start a hotfix")


def _is_terminal() -> bool:
    return sys.stdin.isatty() and sys.stderr.isatty()


def _suggest_migrating_notes(checkout: Checkout, brand: Brand) -> None:
    if (brand.directory / written_notes.SINGLE_FILE).exists() and not checkout.hotfix_channel():
        suggest(
            f"note: text in {written_notes.SINGLE_FILE} cannot be corrected once it is released",
            command=f"./strake brand migrate-notes {brand.directory.name}",
            err=True,
        )


def _print_details(result: cuts.Result, tally: Tally) -> None:
    click.echo(render(result, tally))
    suggest("verify it", command="./strake verify", err=True)
    if not tally.signers:
        suggest("not reproduced yet", command=f"./strake reproduce {result.version}", err=True)


def _suggest_next_steps(checkout: Checkout, version: Version, unpushed_tag: str | None) -> None:
    suggest("collect its sources", command=f"./strake sources {version} --publish", err=True)
    if checkout.hotfix_channel():
        suggest("see which newer lines still lack the fix", command="./strake channels", err=True)
    if unpushed_tag and checkout.own.origin():
        if not checkout.origin_has_brand():
            text = f"origin is {checkout.own.origin()}, which lacks this brand; if it is not yours"
            suggest(text, command="git remote set-url origin URL", err=True)
        branch = "HEAD " if checkout.own.branch() else ""
        command = f"git push origin {branch}{unpushed_tag}"
        suggest("push its commit and tag", command=command, err=True)


def render(result: cuts.Result, tally: Tally) -> str:
    """Format the artifacts and checks as a table. Digests are left to the manifest."""
    rows = [("artifact", "bytes", "")]
    for artifact in sorted(result.manifest.artifacts):
        count = tally.count(artifact.name)
        mark = f"reproduced by {count}" if count else ""
        if artifact.name in tally.mismatched:
            mark = "NOT REPRODUCED by a rebuilder"
        rows.append((artifact.name, str(artifact.size), mark))
    lines = table_lines(rows, min_widths=(0, 12), right=(1,))
    passed = [outcome.check.name for outcome in result.check_results if not outcome.skipped]
    skipped = [outcome.check.name for outcome in result.check_results if outcome.skipped]
    if passed:
        lines += textwrap.wrap(f"checks passed: {', '.join(passed)}", 80, subsequent_indent="  ")
    if skipped:
        lines.append(f"skipped for this channel: {', '.join(skipped)}")
    return "\n".join(lines)


def _as_json(result: cuts.Result, tally: Tally) -> dict[str, object]:
    return {
        "version": str(result.version),
        "commit": result.commit,
        "manifest": result.manifest.digest,
        "artifacts": [
            {
                "name": artifact.name,
                "kind": artifact.kind,
                "size": artifact.size,
                "sha256": artifact.sha256,
                "reproduced": tally.count(artifact.name),
            }
            for artifact in result.manifest.artifacts
        ],
        "checks": {
            outcome.check.name: "skipped" if outcome.skipped else "passed"
            for outcome in result.check_results
        },
        "qualification": result.qualification.as_json() if result.qualification else None,
    }


def _require_first_release(checkout: Checkout, brand: Brand, repository: Repository) -> None:
    """Refuse to create a new repository for a brand that has been released before.

    The usual cause is a wrong or forgotten --repository. The brand's machines would refuse the new
    repository, because its metadata starts again at the first version. A brand with test keys is
    exempt, since it has no machines in production.
    """
    if has_own_keys(repository.keys.path) and (release := checkout.earlier_release(brand)):
        raise RefusedError(
            f"there is no repository in {repository.store.directory}, but this brand has been "
            f"released before ({release})",
            "name its repository with --repository, pass --new-repository for a separate one, or "
            "get a lost one back",
            command="./strake repository restore --served HOST:DIR",
        )


def _tag(
    checkout: Checkout, brand: Brand, result: cuts.Result, repository: Repository
) -> str | None:
    """Tag the release, and return the tag, or None if that failed.

    The release is already published, so a failure is only a warning. The tag's message ends with
    the repository's identity and version, by which later commands notice an outdated repository.
    """
    try:
        message = brand.pretty_name(result.version)
        if state := repository.state():
            message += f"\n\n{LastSeen.of(repository.store, state).trailer(result.version)}"
        checkout.tag(result.version, result.commit, message)
    except StrakeError as error:
        log(f"warning: {error.message}" + (f"; {error.hint}" if error.hint else ""))
        return None
    return checkout.tag_name(result.version)


def _tag_interrupted_cut(checkout: Checkout, brand: Brand, repository: Repository) -> None:
    """Add the tag that the previous cut failed to make.

    A cut may be interrupted after it has published 400.0.0, and before it tags the commit. The next
    cut then finds that the version file says 400.0.0, a channel has that version, and the tag
    v400.0.0 is missing. It tags the commit that the published release names.
    """
    with suppress(StrakeError):  # The cut itself reports what is wrong with its inputs.
        version = versions.load(checkout.built.root).version
        name = checkout.tag_name(version)
        if checkout.own.resolve(f"refs/tags/{name}"):
            return
        state = repository.state()
        if not state:
            return
        for channel in state.channel_names():
            if commit := contents.published_commit(repository.store, state, channel, version):
                checkout.tag(version, commit, brand.pretty_name(version))
                log(f"added the missing tag {name} of the previous release")
                return


def _push_tags(checkout: Checkout, tags: Sequence[str], version: Version) -> None:
    try:
        for tag in tags:
            checkout.own.push(f"refs/tags/{tag}")
    except GitError as error:
        raise GitError(
            f"{version} is published and its commit is pushed, but origin refuses the tag {tag}",
            "do not cut again for this; allow the tag and push it, which the next cut "
            "in a new clone also does",
            command=f"git push origin {tag}",
        ) from error


def _restore(checkout: Checkout, brand: Brand, repository: Repository) -> None:
    """Copy the locked Debian packages from the repository's archive into the local store.

    A hotfix may be cut on a host with an empty cache, after Debian has deleted the release's
    packages.
    """
    if not repository.store.exists():
        return
    locked = archive.locked_at(checkout.built, "HEAD", checkout.brand, debian_architectures(brand))
    if count := archive.restore(locked, repository.store.directory, store_dir()):
        log(f"took {counted(count, 'package')} from the repository's archive")


def _archive(
    root: Path, brand: Brand, repository: Repository, detail: Callable[[str], None]
) -> None:
    """Save the release's Debian packages in the repository's archive, for hotfixes and rebuilds."""
    detail(f"archive the Debian packages in {repository.store.directory / archive.DIRECTORY}")
    # The build has downloaded them already, so a script's log needs no progress.
    bar = download_bar("archive") if _is_terminal() else nullcontext((None, lambda _: None))
    with bar as (_, progress):
        missing = archive.save(root, brand, repository.store, store_dir(), progress)
    if missing:
        names = ", ".join(f"{package.name} {package.version}" for package in missing)
        log(
            "warning: this release cannot be rebuilt from the archive, because neither the cache "
            f"nor a mirror supplied {names}"
        )


def _build(targets: Sequence[str]) -> None:
    # Every cut changes the version, and so runs the same build steps again. `run` is a name under
    # which the progress display remembers the duration of this whole build.
    run_build(*targets, run=f"cut {len(targets)} targets")


@contextmanager
def _signer(repository: Repository, trust_config: Path | None) -> Iterator[ArtifactSigner]:
    """Yield a keyless signer if the keyring has an identity and an OIDC token is available.

    Otherwise yield a signer for the first artifacts key.
    """
    keyring = repository.keys.keyring
    token = find_token() if keyring.keyless else None
    if token:
        config = textfile.read(trust_config) if trust_config else None
        with keyless_signer(token, config) as signer:
            yield signer
    else:
        yield KeySigner(repository.keys.signers("artifacts")[0])
