"""`./strake ci`: generate release pipelines for GitHub and GitLab, and the roles of their jobs.

`make_plan` turns the settings and the brand's keyring into pipelines of jobs, and the platform's
`render` into files. A job's `identity` is the CI environment that it runs in, with the signing keys
that it may use.
"""

import json
import os
from collections.abc import Sequence
from pathlib import Path

import click
from click.core import ParameterSource

from cli.groups import SubcommandGroup
from cli.hints import propagate_options, shell_path, suggest
from cli.options.completers import complete_brands
from cli.options.release_options import TRUST, brand_dir
from cli.paths import CallerPath, assembled_product
from release.branding.pipelines import access as roles
from release.branding.pipelines import generated, github, gitlab, runners
from release.branding.pipelines.errors import PipelineError
from release.branding.pipelines.identities import BrandKeys
from release.branding.pipelines.keyless import missing_identities
from release.branding.pipelines.plan import Job, Pipeline, Settings, jobs_of, make_plan
from release.contents.artifacts import BRANDS, DEFAULT_BRAND
from release.repository.bucket.providers import is_bucket, parse_url
from release.signing.keys import Keyring, has_own_keys, load_keyring
from release.workflows.qualify import plan as checks
from services.lib.cli.table import format_table, table_row
from tools.brand import load_brand
from tools.workspace import repo_root

_PLATFORMS = {"github": (github.pattern, github.render), "gitlab": (gitlab.pattern, gitlab.render)}
"""Each platform's two functions: the glob of a brand's generated files, and their renderer."""
_HELP = """Write {what} for the release routine, and for emergencies.

Each job gets only the keys that it needs. It logs in to Vault, AWS, Azure or Google Cloud with the
platform's identity token. The command prints what you must set up for that.

Run it again after you add a channel or change a key. The options are remembered in the generated
files. A file that you have edited is not overwritten.

\b
./strake ci {platform} --repository s3://acme-os/releases --brand acme
"""
_brand_option = click.option(
    "--brand",
    default=DEFAULT_BRAND,
    envvar="STRAKE_BRAND",
    shell_complete=complete_brands,
    help="The brand of the releases.  [default: strake]",
)


@click.group(cls=SubcommandGroup)
def ci() -> None:
    """Generate pipelines that release from GitHub Actions or GitLab CI/CD.

    \b
    ./strake ci github --repository s3://acme-os/releases   write .github/workflows
    ./strake ci gitlab --repository s3://acme-os/releases   write .gitlab-ci.yml
    ./strake ci access github --project acme/os             print a script that creates the roles
    """


def _add_platform(platform: str, what: str) -> None:
    """Add the subcommand that generates the pipelines of one platform."""

    @ci.command(platform, help=_HELP.format(what=what, platform=platform))
    @click.option(
        "--repository",
        metavar="LOCATION",
        envvar="STRAKE_REPOSITORY",
        help="Where jobs publish: a bucket's URL, or an absolute path on the runner.",
    )
    @click.option("--runner", help="The label of the release runners.  [default: BRAND-release]")
    @click.option("--test-runner", help="The label of the test runners.  [default: BRAND-test]")
    @click.option(
        "--s3-secrets/--no-s3-secrets",
        default=None,
        help="Pass access keys as secrets, for an S3 server that accepts no identity token.",
    )
    @click.option(
        "--output",
        type=CallerPath(file_okay=False),
        help="Write below this directory.  [default: the top of your git repository]",
    )
    @click.option("--force", is_flag=True, help="Overwrite files that were edited.")
    @_brand_option
    @click.option("--json", "as_json", is_flag=True, help="Print the files and the jobs as JSON.")
    @propagate_options
    def command(
        repository: str | None,
        runner: str | None,
        test_runner: str | None,
        s3_secrets: bool | None,
        output: Path | None,
        force: bool,
        brand: str,
        as_json: bool,
    ) -> None:
        pattern, render = _PLATFORMS[platform]
        keys = _brand_keys(brand)
        saved = generated.saved_settings(_checkout(), pattern(brand), brand)
        given_by = click.get_current_context().get_parameter_source("repository")
        # STRAKE_REPOSITORY is often set for local work. It must not redirect existing pipelines.
        if saved and given_by is ParameterSource.ENVIRONMENT and repository != saved.repository:
            text = f"note: the jobs keep {saved.repository}; only --repository changes that"
            click.echo(text, err=True)
            repository = None
        settings = _settings(saved, brand, repository, runner, test_runner, s3_secrets)
        pipelines = make_plan(settings, keys)
        root = output or _checkout()
        texts = render(pipelines, settings)
        outcomes = generated.save(root, pattern(brand), texts, settings, force=force)
        if as_json:
            jobs = [
                _as_json(platform, job, pipeline) for pipeline in pipelines for job in pipeline.jobs
            ]
            click.echo(json.dumps({"files": outcomes, "jobs": jobs}, indent=2))
        else:
            for name, outcome in outcomes.items():
                click.echo(table_row((outcome, shell_path(root / name)), (9,)))
            _print_setup(platform, pipelines, settings)
        _warn(jobs_of(pipelines), settings)
        _warn_of_runners(keys.keyring, settings)
        _warn_of_identities(keys.keyring, platform, brand)


_add_platform("github", "GitHub Actions workflows")
_add_platform("gitlab", "GitLab pipelines")


@ci.command()
@click.argument("platform", type=click.Choice(list(_PLATFORMS)), metavar="github|gitlab")
@click.option(
    "--project",
    required=True,
    help="The project's path: acme/os, or with GitHub's IDs, acme@12/os@34.",
)
@click.option("--issuer", metavar="URL", help="Who issues identity tokens, for your own server.")
@_brand_option
def access(platform: str, project: str, issuer: str | None, brand: str) -> None:
    """Print a shell script that gives each job a role in Vault and AWS, with only its own keys.

    Read the script, and run it as an administrator. It needs the vault or aws command, and
    VAULT_ADDR or AWS_ACCOUNT_ID. For OpenBao, set VAULT=bao. Run it again after you replace a key.

    \b
    ./strake ci access github --project acme/os > roles.sh
    """
    keys = _brand_keys(brand)
    pattern, _ = _PLATFORMS[platform]
    settings = generated.saved_settings(_checkout(), pattern(brand), brand)
    if settings is None:
        raise PipelineError(
            f"{brand} has no generated pipelines for {platform}", "generate them first"
        )
    trusted = roles.Project(platform, project, (issuer or roles.ISSUERS[platform]).rstrip("/"))
    jobs = jobs_of(make_plan(settings, keys))
    click.echo(roles.script(jobs, settings, trusted), nl=False)
    uses_aws = any("aws" in job.logins for job in jobs)
    # The identity tokens of newer GitHub repositories name them with IDs, as in acme@12/os@34. A
    # role that expects only acme/os does not match those.
    if platform == "github" and uses_aws and not trusted.repository_id:
        click.echo(
            "warning: these AWS roles refuse a repository that was created, renamed or transferred "
            f'since 15 July 2026; for any repository, pass --project "$({trusted.id_lookup})"',
            err=True,
        )


def _checkout() -> Path:
    """Return the top of the user's git repository: a product, or else this clone."""
    return assembled_product() or repo_root()


def _brand_keys(brand: str) -> BrandKeys:
    """Return the brand's keyring, with the paths at which jobs find it in their checkout."""
    directory = brand_dir(brand)
    if os.environ.get("STRAKE_KEYS"):
        raise PipelineError(
            f"jobs use the keyring in the brand's {TRUST} directory, but STRAKE_KEYS is set",
            "commit the key directory there, and unset the variable",
        )
    brand_path = Path() if assembled_product() else BRANDS / brand
    keyring = load_keyring(directory / TRUST)
    secure_boot_uri = load_brand(directory).keys.key_uri
    return BrandKeys(brand, keyring, str(brand_path / TRUST), str(brand_path), secure_boot_uri)


def _settings(
    saved: Settings | None,
    brand: str,
    repository: str | None,
    runner: str | None,
    test_runner: str | None,
    s3_secrets: bool | None,
) -> Settings:
    """Return the settings. An option that is None keeps its `saved` value, or gets its default."""
    if repository is None and saved is None:
        raise click.UsageError(
            "pass --repository: a bucket such as s3://acme-os/releases, or a runner's directory"
        )
    if repository is not None and is_bucket(repository):
        repository = "{}://{}/{}".format(*parse_url(repository)).rstrip("/")
    # The "/" is never used: without saved settings, a repository was required above.
    before = saved or Settings(brand, "/", f"{brand}-release", f"{brand}-test")
    place = before.repository if repository is None else repository
    # A saved --s3-secrets is dropped when the repository moves away from S3.
    if s3_secrets is None:
        s3_secrets = before.s3_secrets and place.startswith("s3://")
    return Settings(
        brand,
        place,
        before.runner if runner is None else runner,
        before.test_runner if test_runner is None else test_runner,
        s3_secrets,
    )


def _print_setup(platform: str, pipelines: Sequence[Pipeline], settings: Settings) -> None:
    """Print what the user must create on the platform: environments, secrets and runners."""
    jobs = jobs_of(pipelines)
    by_environment = {
        job.identity.name: (
            ", ".join(key.name for key in job.identity.keys),
            ", ".join(_secrets(platform, job)),
        )
        for job in jobs
        if job.identity
    }
    table = [(name, *(cell or "none" for cell in cells)) for name, cells in by_environment.items()]
    click.echo(f"\n{format_table([('environment', 'keys', 'secrets'), *table])}\n")
    click.echo(f"runners: {settings.runner} for releases, {settings.test_runner} for tests")
    if variables := dict.fromkeys(name for job in jobs for name in job.variables):
        click.echo(f"define these CI variables, which are not secret: {', '.join(variables)}")
    if platform == "github":
        _print_github_setup()
    else:
        _print_gitlab_setup(pipelines)
    if any(login in ("vault", "aws") for job in jobs for login in job.logins):
        command = "./strake ci access github --project PATH"
        if platform == "gitlab":
            command = "./strake ci access gitlab --project PATH"
        suggest("create the jobs' roles", command=command)


def _print_github_setup() -> None:
    branches = f"the default branch and {github.HOTFIX_BRANCHES}"
    click.echo(f"create the environments, and limit them to {branches}")
    click.echo(f"protect {branches} with a ruleset that restricts creation and requires reviews")
    click.echo(f"let deploy keys bypass it; {github.DEPLOY_KEY} is one that has write access")


def _print_gitlab_setup(pipelines: Sequence[Pipeline]) -> None:
    click.echo("protect the default branch and hotfix/*")
    click.echo(f"{gitlab.PUSH_TOKEN} is a project access token that may push to them")
    for pipeline in pipelines:
        if pipeline.cron:
            click.echo(
                f"add a schedule '{pipeline.cron}' with the input pipeline = {pipeline.name}"
            )


def _warn(jobs: Sequence[Job], settings: Settings) -> None:
    """Warn of test keys, of keys in CI secrets, and of runners that both test and sign."""
    keys = (key for job in jobs if job.identity for key in job.identity.keys)
    if not has_own_keys(brand_dir(settings.brand) / TRUST):
        warning = "warning: with test keys, only alpha can be released; generate your own"
        suggest(warning, command="./strake keys init --generate", err=True)
    elif any(key.secrets and not key.service for key in keys):
        warning = "warning: keys in CI secrets are long-lived; a key service needs no secret"
        suggest(warning, command="./strake keys replace --service PREFIX", err=True)
    if settings.runner == settings.test_runner and not runners.hosted(settings.runner):
        click.echo(
            "warning: tests of unreviewed changes run on the runners that sign; "
            "unless each runner is used only once, pass another --test-runner",
            err=True,
        )


def _warn_of_runners(keyring: Keyring, settings: Settings) -> None:
    """Warn if a hosted runner is too small for the builds, or for the channels' checks."""
    variant_count = len(load_brand(brand_dir(settings.brand)).variants)
    check_minutes = _check_minutes(keyring)
    for label in dict.fromkeys((settings.runner, settings.test_runner)):
        if runner := runners.hosted(label):
            runs_checks = label == settings.runner
            for problem in runner.shortfalls(variant_count, check_minutes if runs_checks else {}):
                click.echo(f"warning: {problem}", err=True)


def _check_minutes(keyring: Keyring) -> dict[str, int]:
    """Return the CPU minutes of the checks, for each channel that requires some."""
    check_minutes = {}
    if policy := keyring.qualification:
        for channel in filter(keyring.gates, keyring.channels):
            required = checks.required(policy, channel)
            check_minutes[channel] = sum(job.row.cpu_minutes for job in required)
    return check_minutes


def _warn_of_identities(keyring: Keyring, platform: str, brand: str) -> None:
    """Warn if keyless signing is on, but the keyring does not list the jobs' identities."""
    if keyring.keyless and (missing := missing_identities(keyring.keyless, platform, brand)):
        suggest(
            f"warning: cuts as {' and '.join(missing)} will be refused; add that to `identities` "
            "in the keyring's [keyless] now, because the change needs the offline keys",
            command="./strake keys rotate",
            err=True,
        )


def _push_secret(platform: str, job: Job) -> str | None:
    if not job.pushes:
        return None
    return github.DEPLOY_KEY if platform == "github" else gitlab.PUSH_TOKEN


def _secrets(platform: str, job: Job) -> list[str]:
    return list(filter(None, (*job.secrets, _push_secret(platform, job))))


def _as_json(platform: str, job: Job, pipeline: Pipeline) -> dict[str, object]:
    return {
        "name": job.name,
        "pipeline": pipeline.name,
        "schedule": pipeline.cron if job.is_scheduled and pipeline.cron else None,
        "environment": job.identity.name if job.identity else None,
        "keys": [key.name for key in job.identity.keys] if job.identity else [],
        "logins": job.logins,
        "variables": job.variables,
        "secrets": job.secrets,
        "push_secret": _push_secret(platform, job),
        "optional": job.optional,
    }
