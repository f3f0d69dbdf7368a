"""Write pipelines as workflows of GitHub Actions, one file for each.

A job with an `identity`, such as `acme-cut-alpha`, runs in the deployment environment of that name,
and gets that environment's secrets. Only the test job has no identity. `job.logins` are the
services, such as Vault, to which the job logs in with its OpenID Connect token.
"""

from collections.abc import Iterator, Mapping, Sequence

from release.branding.pipelines import scripts
from release.branding.pipelines.generated import to_yaml
from release.branding.pipelines.login import LOGIN
from release.branding.pipelines.plan import HOTFIX, TEST, Job, Pipeline, Settings

DIRECTORY = ".github/workflows"
HOTFIX_BRANCHES = "hotfix/**/*"
"""The pattern of hotfix branches, for GitHub's rulesets and environments.

There, `hotfix/**` would not match a name with a further slash, such as hotfix/acme/stable-401.0.0.
"""
DEPLOY_KEY = "DEPLOY_KEY"
"""The secret with which jobs push. A ruleset can exempt a deploy key, but not a job's own token."""
ACTIONS = {
    "checkout": ("de0fac2e4500dabe0009e67214ff5f5447ce83dd", "v6.0.2"),
    "cache": ("27d5ce7f107fe9357f9df03efb73ab90386fccae", "v5.0.5"),
    "upload-artifact": ("043fb46d1a93c77aae656e7c1c64a875d1fc6a0a", "v7.0.1"),
}
"""The commit and the version of each repository below `actions/` that the workflows use."""
_MAX_STEP_MINUTES = 360
"""The most that `timeout-minutes` of a step may be, also on a self-hosted runner."""
_COMMITTER = {
    "NAME": "github-actions[bot]",
    "EMAIL": "41898282+github-actions[bot]@users.noreply.github.com",
}
_PREPARE_HOST = {
    "name": "Allow user namespaces for the sandbox, and KVM for tests",
    "if": "runner.environment == 'github-hosted'",
    "run": "sudo sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0\n"
    "if [ -e /dev/kvm ]; then sudo chmod 666 /dev/kvm; fi\n",
}
_APPLY_OPTIONAL = """\
# GitHub passes an undefined setting as an empty one, which must not replace the runner's own.
for optional in "${!OPTIONAL_@}"; do
  name=${optional#OPTIONAL_}
  if [ -n "${!optional}" ]; then
    export "$name=${!optional}"
    case $name in *_PROXY) export "${name,,}=${!optional}" ;; esac
  fi
  unset "$optional"
done"""
"""Shell code that exports each OPTIONAL_NAME as NAME, unless it is empty.

`_environment` passes the settings in `job.optional` with that prefix. A proxy's variable is also
exported in lower case.
"""


def pattern(brand: str) -> str:
    """Return a glob pattern for the files that may have been generated for a brand."""
    return f"{DIRECTORY}/{brand}-*.yml"


def render(pipelines: Sequence[Pipeline], settings: Settings) -> dict[str, str]:
    """Return the text of each workflow by its path."""
    texts = {}
    for pipeline in pipelines:
        text = to_yaml(_workflow(pipeline, settings))
        for commit, version in ACTIONS.values():
            text = text.replace(f"@{commit}", f"@{commit} # {version}")
        texts[f"{DIRECTORY}/{settings.brand}-{pipeline.name}.yml"] = text
    return texts


def _workflow(pipeline: Pipeline, settings: Settings) -> dict[str, object]:
    return {
        "name": f"{settings.brand} {pipeline.name}",
        "on": _triggers(pipeline),
        "permissions": {},
        "jobs": {job.name: _job(job, pipeline, settings) for job in pipeline.jobs},
    }


def _triggers(pipeline: Pipeline) -> dict[str, object]:
    if pipeline.name == TEST:
        return {"pull_request": {}, "push": {"branches": ["**"]}, "workflow_dispatch": {}}
    inputs: dict[str, object] = {}
    if channels := pipeline.channels:
        choice = {"type": "choice", "options": channels, "default": channels[0]}
        inputs["channel"] = {"description": "The channel that the release is for.", **choice}
    for field in pipeline.inputs:
        kind = "boolean" if field.is_flag else "string"
        required = {"required": True} if field.is_required else {}
        inputs[field.name] = {"description": field.description, "type": kind, **required}
    schedule = {"schedule": [{"cron": pipeline.cron}]} if pipeline.cron else {}
    return {**schedule, "workflow_dispatch": {"inputs": inputs} if inputs else {}}


def _job(job: Job, pipeline: Pipeline, settings: Settings) -> dict[str, object]:
    # actionlint rejects a runner's label that it does not know, but accepts it as an expression.
    label = f"${{{{ '{job.runner}' }}}}"
    # Jobs that push to one branch run one at a time, in a concurrency group. GitHub keeps only one
    # waiting job in a group, and cancels the older one. The event is part of the group's name, so
    # that a scheduled bump cannot cancel a cut that a person has started.
    group = f"{settings.brand}-${{{{ github.event_name }}}}-${{{{ github.ref }}}}"
    # A hotfix job pushes to a branch of its own, so it need not wait for the others.
    must_queue = job.pushes and pipeline.name != HOTFIX
    # A field with an empty or false value is left out below.
    fields = {
        "if": _condition(job, pipeline),
        "runs-on": job.runner if job.is_hosted else ["self-hosted", label],
        "timeout-minutes": job.minutes,
        "environment": job.identity.name if job.identity else None,
        "concurrency": group if must_queue else None,
        "permissions": {"contents": "read"} | ({"id-token": "write"} if job.logins else {}),
        "steps": list(_steps(job, pipeline, settings)),
    }
    return {name: value for name, value in fields.items() if value}


def _steps(job: Job, pipeline: Pipeline, settings: Settings) -> Iterator[Mapping[str, object]]:
    # Release commands fetch from origin to see whether their checkout is current, so a job with
    # an identity keeps git's credentials.
    checkout: dict[str, object] = {"fetch-depth": 0, "persist-credentials": bool(job.identity)}
    lines = [_APPLY_OPTIONAL, job.script]
    if job.pushes:
        checkout["ssh-key"] = f"${{{{ secrets.{DEPLOY_KEY} }}}}"
        problem = f"this environment lacks the secret {DEPLOY_KEY}, so the job cannot push"
        lines.insert(0, scripts.refuse('"$HAS_DEPLOY_KEY" != true', problem))
    yield _action("checkout", checkout)
    if job.is_hosted:
        yield _PREPARE_HOST
    step = {
        "name": job.name,
        "shell": "bash",
        "env": _environment(job, pipeline, settings),
        "run": "\n".join(lines),
    }
    if not job.builds:
        yield step
        return
    # A job that builds or tests also uploads a report. A hosted runner keeps nothing between jobs,
    # so there the compiled kernels are restored from GitHub's cache, and saved to it afterwards.
    prefix = f"{settings.brand}-{'release' if job.identity else TEST}-kernels-"
    # GitHub never overwrites a cache, so each run saves under a new key and restores by prefix.
    attempt = f"{job.name}-${{{{ github.run_id }}}}-${{{{ github.run_attempt }}}}"
    cache = {"path": scripts.KERNELS, "key": prefix + attempt}
    always: dict[str, object] = {"if": "always()", "continue-on-error": True}
    if job.is_hosted:
        yield _action("cache/restore", cache | {"restore-keys": prefix})
    # The command must end before the job does, so that the report and the cache are still saved. If
    # GitHub's limit for a step is too short for that, the script enforces the timeout itself.
    minutes = job.minutes - scripts.REPORT_MINUTES
    if minutes <= _MAX_STEP_MINUTES:
        yield {"timeout-minutes": minutes, **step}
    else:
        yield step | {"run": scripts.with_timeout("\n".join(lines), minutes)}
    yield always | {"name": "Collect the report", "shell": "bash", "run": scripts.COLLECT_REPORT}
    report = {"name": f"report-{attempt}", "path": scripts.REPORT, "if-no-files-found": "ignore"}
    yield always | _action("upload-artifact", report)
    if job.is_hosted:
        yield always | _action("cache/save", cache)


def _action(name: str, arguments: Mapping[str, object]) -> dict[str, object]:
    commit, _ = ACTIONS[name.partition("/")[0]]
    return {"uses": f"actions/{name}@{commit}", "with": arguments}


def _condition(job: Job, pipeline: Pipeline) -> str:
    """Return the `if` expression of a job, or "" if the job always runs.

    A channel's job runs when the user chooses that channel. A schedule chooses no channel, and runs
    all jobs that have `is_scheduled`.
    """
    if pipeline.name == TEST:
        # A push is tested only on the default branch and on hotfix branches. Any other branch is
        # tested by its pull request.
        return (
            "github.event_name != 'push' || startsWith(github.ref_name, 'hotfix/')"
            " || github.ref_name == github.event.repository.default_branch"
        )
    if not job.channel:
        return ""
    is_scheduled = bool(pipeline.cron) and job.is_scheduled
    chosen = f"inputs.channel == '{job.channel}'"
    return f"{chosen} || github.event_name == 'schedule'" if is_scheduled else chosen


def _environment(job: Job, pipeline: Pipeline, settings: Settings) -> dict[str, str]:
    env = {"STRAKE_BRAND": settings.brand}
    for name in job.optional:
        env[f"OPTIONAL_{name}"] = f"${{{{ secrets.{name} || vars.{name} }}}}"
    if job.identity is None:
        return env
    env |= {
        "STRAKE_REPOSITORY": settings.repository,
        "BRANCH": "${{ github.ref_name }}",
        "DEFAULT_BRANCH": "${{ github.event.repository.default_branch }}",
    }
    env |= {field.variable: f"${{{{ inputs.{field.name} }}}}" for field in pipeline.inputs}
    if pipeline.name == HOTFIX:
        env["PIPELINE_FILES"] = pattern(settings.brand)
    if job.pushes:
        env["HAS_DEPLOY_KEY"] = f"${{{{ secrets.{DEPLOY_KEY} != '' }}}}"
        env["STRAKE_BUILDER"] = "${{ github.server_url }}/${{ github.workflow_ref }}"
        for who in ("AUTHOR", "COMMITTER"):
            env |= {f"GIT_{who}_{name}": value for name, value in _COMMITTER.items()}
    env |= {name: f"${{{{ vars.{name} }}}}" for name in job.variables}
    if "vault" in job.logins:
        env["VAULT_AUTH_ROLE"] = job.identity.name
    if "aws" in job.logins:
        env["AWS_ROLE_ARN"] = (
            f"arn:aws:iam::${{{{ vars.AWS_ACCOUNT_ID }}}}:role/{job.identity.name}"
        )
    if job.clouds:
        env[LOGIN] = ",".join(job.clouds)
    return env | {name: f"${{{{ secrets.{name} }}}}" for name in job.secrets}
