"""`./strake monitor`: tell from outside whether a repository is about to expire."""

import datetime
import json
import sys
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

import click

from cli.hints import suggest
from cli.options.release_options import brand_dir, keys_option, now, open_keys
from cli.paths import CallerPath
from release.assurance.verify.expiry import OK, STATES, RoleExpiry, expiries
from release.signing.keys import Keyring
from services.lib import trust
from services.lib.cli.table import format_table
from services.lib.errors import StrakeError
from services.lib.text.plural import counted
from services.lib.text.redaction import without_secrets
from services.lib.text.times import rfc3339
from tools.brand import load_brand

_FAILED = "failed"
_EXPIRY_STATUS = 3
_OFFLINE = ("root", "targets")
"""The roles whose keys are kept offline."""


@dataclass(frozen=True, slots=True)
class _Report:
    url: str
    roles: tuple[RoleExpiry, ...] = ()
    error: StrakeError | None = None

    def state(self, moment: datetime.datetime) -> str:
        """Return the worst state of any role. `STATES` is ordered from best to worst."""
        if self.error:
            return _FAILED
        return max((role.state(moment) for role in self.roles), key=STATES.index)


@click.command()
@click.argument("urls", nargs=-1, metavar="[URL]...")
@click.option(
    "--hours",
    type=click.IntRange(1, 100_000),
    help="Report what expires within this time.  [default: depends on the role's lifetime]",
)
@click.option(
    "--root",
    type=CallerPath(dir_okay=False, exists=True),
    help="The trusted TUF root.  [default: the first in the key directory]",
)
@keys_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def monitor(
    urls: tuple[str, ...],
    hours: int | None,
    root: Path | None,
    keys: Path | None,
    brand: str,
    as_json: bool,
) -> None:
    """Check that the repository at each public URL is valid, and is not about to expire.

    It reads and verifies the metadata as a machine does, and needs no private key and no
    credentials. Without URL, it checks the URLs under [channels] in brand.toml. Run it every hour,
    on a host that does not depend on your CI system.

    \b
    ./strake monitor --brand acme
    ./strake monitor https://releases.example.org --root 1.root.json --json

    Exits with status 3 if something has expired or is overdue for renewal, and with 1 if a
    repository cannot be reached or verified.
    """
    if not all(map(trust.is_url, urls)):
        raise click.UsageError("pass the URL that machines use, which begins with https://")
    if root:
        pinned = root.read_bytes()
        keyring = Keyring(())  # Only the roles' lifetimes are needed, and this has the defaults.
    else:
        directory = open_keys(keys, brand)
        pinned = directory.complete_roots()[0].to_bytes()
        keyring = directory.keyring
    given = urls or load_brand(brand_dir(brand)).channels.values()
    moment = now()
    reports = [
        _check(url, pinned, keyring, moment, hours)
        for url in dict.fromkeys(given_url.rstrip("/") for given_url in given)
    ]
    best_to_worst = (*STATES, _FAILED)
    worst = max((report.state(moment) for report in reports), key=best_to_worst.index)
    if as_json:
        repositories = [_as_json(report, moment) for report in reports]
        click.echo(json.dumps({"state": worst, "repositories": repositories}, indent=2))
    else:
        for report in reports:
            _print(report, moment)
    if worst != OK:
        sys.exit(1 if worst == _FAILED else _EXPIRY_STATUS)


def _check(
    url: str, root: bytes, keyring: Keyring, moment: datetime.datetime, hours: int | None
) -> _Report:
    """Read when each role expires. Expired metadata is accepted, so that it can be reported.

    A role is overdue once the time left is within its `notice`, which `hours` overrides.
    """
    try:
        source = replace(trust.Source.at(url), expiry=trust.Expiry(ignore=True))
        with (
            tempfile.TemporaryDirectory() as cache,
            trust.session(Path(cache), root, source, moment) as session,
        ):
            roles = tuple(expiries(session, keyring.lifetime_days))
    except StrakeError as error:
        return _Report(without_secrets(url), error=error)
    if hours:
        roles = tuple(replace(role, notice=datetime.timedelta(hours=hours)) for role in roles)
    return _Report(without_secrets(url), roles)


def _print(report: _Report, moment: datetime.datetime) -> None:
    click.echo(f"{report.url}: {report.state(moment)}")
    if report.error:
        click.echo(report.error.render(), err=True)
        return
    rows = [
        (f"  {role.role}", role.state(moment), rfc3339(role.expires), _left(role, moment))
        for role in report.roles
    ]
    click.echo(format_table(rows))
    overdue = {role.role for role in report.roles if role.state(moment) != OK}
    if online := sorted(overdue.difference(_OFFLINE)):
        text = (
            f"hint: check the scheduled jobs and any cache, or with the keys of {', '.join(online)}"
        )
        suggest(text, command="./strake refresh", err=True)
    if not overdue.isdisjoint(_OFFLINE):
        text = "hint: the holders of the offline keys must sign again"
        suggest(text, command="./strake keys rotate --renew", err=True)


def _left(role: RoleExpiry, moment: datetime.datetime) -> str:
    span = abs(role.expires - moment)
    hours = span // datetime.timedelta(hours=1)
    text = counted(span.days, "day") if span.days >= 2 else counted(hours, "hour")
    return f"in {text}" if role.expires > moment else f"{text} ago"


def _as_json(report: _Report, moment: datetime.datetime) -> dict[str, object]:
    return {
        "url": report.url,
        "state": report.state(moment),
        "error": report.error.message if report.error else None,
        "roles": [
            {
                "role": role.role,
                "state": role.state(moment),
                "expires": rfc3339(role.expires),
                "seconds_left": int((role.expires - moment).total_seconds()),
            }
            for role in report.roles
        ],
    }
