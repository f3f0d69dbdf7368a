"""Write pipelines as one `.gitlab-ci.yml`, whose input `pipeline` selects among them.

A user's choices are inputs, and not pipeline variables. GitLab would expand `$NAME` in the value of
a pipeline variable, and would let it override any other variable of a job.

A job's `identity`, such as `acme-cut-alpha`, is the name of its environment, which gives the job
its secrets. `job.logins` are the services, such as Vault, to which it logs in with an ID token.
"""

from collections.abc import Iterator, Sequence

from release.branding.pipelines import scripts
from release.branding.pipelines.generated import to_yaml
from release.branding.pipelines.login import AUDIENCES, GOOGLE_PROVIDER, LOGIN, token_variable
from release.branding.pipelines.plan import (
    ALL_CHANNELS,
    HOTFIX,
    TEST,
    Job,
    Pipeline,
    Settings,
    jobs_of,
)

FILE = ".gitlab-ci.yml"
PUSH_TOKEN = "PUSH_TOKEN"
"""The secret with which jobs push. If it is unset, a job pushes as the user who started the job."""
_USE_PUSH_TOKEN = """\
if [ -n "${PUSH_TOKEN:-}" ]; then
  url="$CI_SERVER_PROTOCOL://release:$PUSH_TOKEN@${CI_PROJECT_URL#*://}.git"
  count=${GIT_CONFIG_COUNT:-0}
  export "GIT_CONFIG_KEY_$count=remote.origin.pushurl" "GIT_CONFIG_VALUE_$count=$url"
  export GIT_CONFIG_COUNT=$((count + 1))
fi"""
"""Shell code that puts the token into origin's push URL, through git's configuration variables.

PUSH_TOKEN itself is not needed after that, so every job unsets it.
"""
_HOSTED_IMAGE = "python:3.15-trixie"
_CACHE = "dist/ci-cache"
"""GitLab caches only what is in the checkout."""
_RESTORE_CACHE = f"mkdir -p {_CACHE} {scripts.KERNELS} && cp -a {_CACHE}/. {scripts.KERNELS}"
_SAVE_CACHE = f"rm -rf {_CACHE} && cp -a {scripts.KERNELS} {_CACHE}"
_COMMITTER = {"NAME": "$GITLAB_USER_NAME", "EMAIL": "$GITLAB_USER_EMAIL"}


def pattern(brand: str) -> str:
    """Return a glob pattern for the files that may have been generated for a brand."""
    return FILE


def render(pipelines: Sequence[Pipeline], settings: Settings) -> dict[str, str]:
    """Return the text of the file by its path."""
    inputs = _inputs(pipelines)
    variables = {
        "GIT_DEPTH": "0",
        "GIT_STRATEGY": "clone",  # A reused checkout has the branches and tags of failed jobs.
        "STRAKE_BRAND": settings.brand,
        **{f"INPUT_{name.upper()}": _literal(f"$[[ inputs.{name} ]]") for name in inputs},
    }
    jobs = {
        job.name: _job(job, pipeline, settings, pipelines)
        for pipeline in pipelines
        for job in pipeline.jobs
    }
    header = to_yaml({"spec": {"inputs": inputs}})
    # By default, a new commit cancels every pipeline that is still waiting, even one that pauses a
    # rollout. With this setting, it cancels only the `interruptible` jobs, which are the tests.
    workflow = {"auto_cancel": {"on_new_commit": "interruptible"}}
    body = to_yaml({"workflow": workflow, "variables": variables, **jobs})
    return {FILE: f"{header}---\n{body}"}


def _inputs(pipelines: Sequence[Pipeline]) -> dict[str, object]:
    channels = dict.fromkeys(name for pipeline in pipelines for name in pipeline.channels)
    inputs: dict[str, object] = {
        "pipeline": {
            "description": "What to do.",
            "options": [pipeline.name for pipeline in pipelines],
            "default": TEST,
        },
        "channel": {
            "description": "The channel that the release is for. Most pipelines need one.",
            "options": list(dict.fromkeys([ALL_CHANNELS, *channels])),
            "default": ALL_CHANNELS,
        },
    }
    for field in (field for pipeline in pipelines for field in pipeline.inputs):
        # A flag is a string too, because the value of a variable must be one.
        values = {"options": ["false", "true"], "default": "false"} if field.is_flag else {}
        inputs.setdefault(field.name, {"description": field.description, "default": "", **values})
    return inputs


def _job(
    job: Job, pipeline: Pipeline, settings: Settings, pipelines: Sequence[Pipeline]
) -> dict[str, object]:
    # If the user forgets to limit a secret to its environment, GitLab gives it to every job. So
    # each job first unsets the secrets that belong to other jobs.
    secrets = dict.fromkeys(name for other in jobs_of(pipelines) for name in other.secrets)
    foreign = [name for name in secrets if name not in job.secrets]
    lines = [_USE_PUSH_TOKEN] if job.pushes else []
    lines += [f"unset {' '.join([PUSH_TOKEN, *foreign])}", *_input_checks(pipeline, pipelines)]
    # Jobs that push to one branch run one at a time. A hotfix job pushes to a branch of its own.
    must_queue = job.pushes and pipeline.name != HOTFIX
    # A field with an empty or false value is left out below.
    fields: dict[str, object] = {
        "rules": [{"if": condition} for condition in _conditions(job, pipeline)],
        "tags": [job.runner],
        "image": _HOSTED_IMAGE if job.is_hosted else None,
        "interruptible": pipeline.name == TEST,
        "timeout": f"{job.minutes} minutes",
        "environment": job.identity.name if job.identity else None,
        "resource_group": f"{settings.brand}-push-$CI_COMMIT_REF_SLUG" if must_queue else None,
        "id_tokens": _tokens(job),
        "variables": _variables(job, pipeline, settings),
        "script": ["\n".join([*lines, job.script])],
    }
    if job.builds:
        fields |= _report_and_cache(job, settings)
    return {name: value for name, value in fields.items() if value}


def _input_checks(pipeline: Pipeline, pipelines: Sequence[Pipeline]) -> Iterator[str]:
    """Yield shell lines that fail the job if an input is missing, or does not belong to it.

    GitLab shows one form with the inputs of all pipelines. A user could set `rollout` for
    `withdraw`, for example, and that must not be ignored silently.
    """
    own = {field.name for field in pipeline.inputs}
    others = sorted({field.name for other in pipelines for field in other.inputs} - own)
    yield f"for name in {' '.join(others)}; do"
    yield '  variable="INPUT_${name^^}"'
    yield "  " + scripts.refuse(
        '"${!variable:-false}" != false', f"{pipeline.name} takes no input $name"
    )
    yield "done"
    if not pipeline.channels:
        yield scripts.refuse(
            f'"$INPUT_CHANNEL" != {ALL_CHANNELS}', f"{pipeline.name} takes no input channel"
        )
    for field in pipeline.inputs:
        if field.is_required:
            yield scripts.refuse(
                f'-z "${field.variable}"', f"{pipeline.name} needs the input {field.name}"
            )


def _report_and_cache(job: Job, settings: Settings) -> dict[str, object]:
    """Return the fields that keep a build's report and, on a hosted runner, its compiled kernels.

    The tests run unreviewed code, so they do not share a cache with the jobs that release.
    """
    fields: dict[str, object] = {
        "after_script": [scripts.COLLECT_REPORT],
        "artifacts": {"when": "always", "paths": [scripts.REPORT], "access": "developer"},
    }
    if job.is_hosted:
        key = f"{settings.brand}-{'release' if job.identity else TEST}-kernels"
        fields["cache"] = {"key": key, "paths": [_CACHE], "when": "always"}
        fields["before_script"] = [_RESTORE_CACHE]
        fields["after_script"] = [scripts.COLLECT_REPORT, _SAVE_CACHE]
    return fields


def _conditions(job: Job, pipeline: Pipeline) -> list[str]:
    """Return the conditions under which a job runs. One of them must be true.

    A job for one channel, such as alpha, runs if the user has chosen that channel. A schedule
    chooses none, and leaves the input `channel` at its default, `all`. So a job that is meant to
    run on the schedule (`is_scheduled`) accepts `all` too.
    """
    chosen = f'$INPUT_PIPELINE == "{pipeline.name}"'
    if pipeline.name == TEST:
        return [
            f'{chosen} && $CI_PIPELINE_SOURCE == "merge_request_event"',
            f"{chosen} && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH",
            f"{chosen} && $CI_COMMIT_BRANCH =~ /^hotfix\\//",
        ]
    if not job.channel:
        return [chosen]
    channels = [job.channel]
    if pipeline.cron and job.is_scheduled:
        channels.append(ALL_CHANNELS)
    return [f'{chosen} && $INPUT_CHANNEL == "{channel}"' for channel in channels]


def _tokens(job: Job) -> dict[str, object]:
    tokens: dict[str, object] = {}
    for login in job.logins:
        if login == "vault":
            name = "VAULT_ID_TOKEN"
            audience = "$VAULT_ADDR"
        elif login == "sigstore":
            name = "SIGSTORE_ID_TOKEN"
            audience = "sigstore"
        elif login == "aws" and job.identity:
            # The token's subject does not name the environment, so the audience tells jobs apart.
            name = token_variable(login)
            audience = job.identity.name
        else:
            provider = f"${GOOGLE_PROVIDER}"
            name = token_variable(login)
            audience = AUDIENCES[login].format(provider=provider)
        tokens[name] = {"aud": audience}
    return tokens


def _variables(job: Job, pipeline: Pipeline, settings: Settings) -> dict[str, object]:
    variables: dict[str, object] = {}
    if job.builds:
        variables["RUNNER_SCRIPT_TIMEOUT"] = f"{job.minutes - scripts.REPORT_MINUTES}m"
    if job.identity is None:
        return variables
    if pipeline.name == HOTFIX:
        variables["PIPELINE_FILES"] = FILE
    variables |= {
        "STRAKE_REPOSITORY": _literal(settings.repository),
        "BRANCH": "$CI_COMMIT_BRANCH",
        "DEFAULT_BRANCH": "$CI_DEFAULT_BRANCH",
    }
    if job.pushes:
        variables["STRAKE_BUILDER"] = "$CI_PROJECT_URL"
        for who in ("AUTHOR", "COMMITTER"):
            variables |= {f"GIT_{who}_{name}": value for name, value in _COMMITTER.items()}
    if "vault" in job.logins:
        variables["VAULT_AUTH_ROLE"] = job.identity.name
    if "aws" in job.logins:
        variables["AWS_ROLE_ARN"] = f"arn:aws:iam::${{AWS_ACCOUNT_ID}}:role/{job.identity.name}"
    if job.clouds:
        variables[LOGIN] = ",".join(job.clouds)
    return variables


def _literal(value: str) -> dict[str, object]:
    return {"value": value, "expand": False}
