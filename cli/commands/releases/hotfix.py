"""`./strake hotfix`: switch to a branch at the commit of a published release."""

import json
import re
from pathlib import Path

import click

from cli.hints import suggest
from cli.options.channel_name import require_channel
from cli.options.checkout import open_checkout, warn_if_unsupported
from cli.options.release_options import (
    CHANNEL,
    brand_dir,
    complete_versions,
    keys_option,
    now,
    open_repository,
    repository_option,
)
from cli.progress.builds import log
from release.rules.policy import DAYS, REBUILDERS
from release.signing.keys import Keyring
from release.workflows.hotfix.start import Request, Started, start
from services.lib.release.version import Version, parse_version
from services.lib.text.plural import counted
from tools.brand import load_brand
from tools.workspace import repo_root, store_dir


def _complete(context: click.Context, parameter: click.Parameter, prefix: str) -> list[str]:
    channels = [item.value for item in CHANNEL.shell_complete(context, parameter, prefix)]
    return [*channels, *complete_versions(context, parameter, prefix)]


@click.command()
@click.argument("release", metavar="CHANNEL|VERSION", shell_complete=_complete)
@click.option(
    "--channel",
    type=CHANNEL,
    help="The channel to cut the hotfix for.  [default: the release's own]",
)
@repository_option
@keys_option
@click.option("--json", "as_json", is_flag=True, help="Print the branch and the release as JSON.")
def hotfix(
    release: str,
    channel: str | None,
    repository: Path | None,
    keys: Path | None,
    brand: str,
    as_json: bool,
) -> None:
    """Switch to a git branch at the commit of a channel's current release, or of VERSION.

    The release's Debian packages are restored from the repository's archive, and the branch gets
    your current keys and channels. Add the fix there, and cut it. Nothing is published or pushed.
    An unfinished hotfix of the same release is resumed.

    \b
    ./strake hotfix stable
    ./strake bump --only openssl && ./strake cut stable
    ./strake hotfix 400.0.0                     any release, even a withdrawn one
    ./strake hotfix stable --channel lts2027    start a long-term line from stable
    """
    selected_brand = load_brand(brand_dir(brand))
    # An argument with a dot is a version or its tag, such as v400.0.0. Any other is a channel.
    wanted: Version | str = parse_version(release.removeprefix("v")) if "." in release else release
    repo = open_repository(repository, keys, brand)
    for name in (wanted, channel):
        if isinstance(name, str):
            require_channel(name, selected_brand, repo.keys.keyring)
    checkout = open_checkout(repo_root(), brand)
    request = Request(checkout, selected_brand, repo, wanted, store_dir(), channel=channel or "")
    started = start(request, log)
    warn_if_unsupported(selected_brand, started.channel, now())
    if as_json:
        click.echo(json.dumps(_as_json(started), indent=2))
        return
    how = "resumed" if started.resumed else "created"
    click.echo(
        f"{how} the branch {started.branch}, from {started.version} (commit {started.commit[:12]})"
    )
    if started.restored:
        click.echo(f"restored {counted(started.restored, 'package')} from the archive")
    _print_next_steps(started, repo.keys.keyring, is_product=checkout.product is not None)


def _print_next_steps(started: Started, keyring: Keyring, *, is_product: bool) -> None:
    """Suggest how to add the fix, to publish it, and to leave the branch."""
    suggest("add the fix", command="git cherry-pick -x COMMIT", err=True)
    suggest("or update a package", command="./strake bump --only NAME", err=True)
    if is_product:
        suggest("or take a fixed base", command="./strake base update VERSION", err=True)
    suggest("then publish it", command=f"./strake cut {started.channel}", err=True)
    if keyring.qualification:
        # A release that is cut directly into the channel has not waited in an earlier one, and no
        # rebuilder has seen it. If the channel requires either, the cut needs a waiver.
        rules = keyring.qualification.rules(started.channel)
        requirements = {DAYS: rules.days, REBUILDERS: rules.rebuilders}
        if names := [name for name, required in requirements.items() if required]:
            click.echo(f"that cut needs --waive {','.join(names)} --why REASON", err=True)
    if started.previous != started.branch:
        # `previous` is a commit's full hash if no branch was checked out.
        detach = "--detach " if re.fullmatch(r"[0-9a-f]{40,64}", started.previous) else ""
        suggest("afterwards, go back", command=f"git switch {detach}{started.previous}", err=True)


def _as_json(started: Started) -> dict[str, object]:
    return {
        "branch": started.branch,
        "channel": started.channel,
        "version": str(started.version),
        "commit": started.commit,
        "resumed": started.resumed,
        "restored": started.restored,
    }
