"""Run generated pipelines with act and gitlab-ci-local, on this host and without Docker.

act contacts servers on the internet by default, so both programs run in a network namespace that
has only a loopback interface. They evaluate the pipeline files. This module adds what only the real
platforms have: environments, identity tokens and GitHub's actions. Each job gets an empty home
directory and a new clone. The *forge* is the mock of the platform itself: its git server, secrets
and variables.

In the clone, `./strake` is the script `LAUNCHER`. It writes its arguments and its environment to
files, and signals the test through the FIFO `requests`. The test runs the command with fake builds,
and sends the exit status back through the FIFO `replies`.
"""

import json
import os
import select
import shutil
import signal
import string
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from release.branding.pipelines import github
from release.branding.pipelines.testkit_forge import (
    JOB_TOKEN,
    PROJECT,
    Forge,
    GitHubTokenService,
    write_program,
)
from services.lib.proc import run
from tests.harness import conda, isolated
from tests.harness.programs import programs
from tools.buildsystem import npm
from tools.buildsystem.cache import content_key, create_once
from tools.workspace import cache_dir

_ACT = "act-0.2.87-ha8f183a_0"
_ACT_SHA256 = "32940eb809e17dd348468437ac96943f27384018e619afd0945db3a9b1dfe0a6"
LAUNCHER = """\
forge=$(dirname "$(command -v forge-ssh)")/..
printf '%s\\0' "$@" >"$forge/arguments"
env -0 >"$forge/environment"
echo >"$forge/requests"
read -r status <"$forge/replies"
cat "$forge/output"
exit "$status"
"""
_CHECKOUT = f"""\
git init -q .
git remote add origin forge://job:{JOB_TOKEN}@{PROJECT}
if [ -n "$SSH_KEY" ]; then
  echo "$SSH_KEY" >"$RUNNER_TEMP/key"
  git config core.sshCommand 'forge-ssh "$RUNNER_TEMP/key"'
  git config ssh.variant simple
  git remote set-url origin ssh://git@{PROJECT}
fi
[ "$FETCH_DEPTH" = 0 ] || depth=--depth=1
git fetch -q $depth origin '+refs/heads/*:refs/remotes/origin/*' '+refs/tags/*:refs/tags/*'
git checkout -q -B "$GITHUB_REF_NAME" "origin/$GITHUB_REF_NAME"
[ "$PERSIST_CREDENTIALS" = true ] || git remote set-url origin forge://{PROJECT}
"""
_KEEP_CHECKOUT = 'if [ "$2" = --delete-excluded ] && [ -e "${!#}/.git" ]; then exit 0; fi'
"""The first line of a wrapper for rsync, which skips the copy into an existing checkout.

Before `after_script`, gitlab-ci-local resets a job's checkout with `rsync --delete-excluded`, which
GitLab does not do. `${!#}` is rsync's last argument, the destination.
"""
_RESTORE = """\
for saved in "$FORGE/cache/$RESTORE_KEYS"*; do
  [ ! -d "$saved" ] || { mkdir -p "$FILES" && cp -a "$saved/." "$FILES"; }
done
"""
_SAVE = 'mkdir -p "$FORGE/{0}" && if [ -d "$FILES" ]; then cp -a "$FILES/." "$FORGE/{0}"; fi'
_ACTIONS = {
    "checkout": (("fetch-depth", "persist-credentials", "ssh-key"), _CHECKOUT),
    "cache/restore": (("path", "key", "restore-keys"), _RESTORE),
    "cache/save": (("path", "key"), _SAVE.format("cache/$KEY")),
    "upload-artifact": (("path", "name", "if-no-files-found"), _SAVE.format("artifacts/$NAME")),
}
"""The inputs and the script of the substitute for each action."""

RunCommand = Callable[[Sequence[str], Mapping[str, str]], tuple[int, str]]
"""Runs `./strake` with arguments and an environment. Returns its exit status and its output."""


@dataclass(frozen=True, slots=True)
class Trigger:
    """How a pipeline was started. `inputs` is None for its schedule."""

    pipeline: str
    inputs: Mapping[str, str] | None
    branch: str = "main"


@dataclass(frozen=True, slots=True)
class RunnerPrograms:
    """The pinned runners, and the rsync that gitlab-ci-local needs."""

    act: Path
    gitlab: tuple[Path, Path]
    """The command of gitlab-ci-local: Node.js, and the script."""
    rsync: Path

    @classmethod
    def get(cls) -> RunnerPrograms:
        """Return the programs, which are downloaded on first use."""
        source = Path(__file__).with_name("gitlab-ci-local")
        key = content_key([(source / "package-lock.json").read_bytes()])
        installed = cache_dir() / "test-programs" / key
        create_once(installed, lambda staging: npm.npm_packages(source, staging))
        gitlab = (npm.node_program(), installed / "node_modules/gitlab-ci-local/dist/index.js")
        return cls(conda.program("act", _ACT, _ACT_SHA256), gitlab, programs("toolbox") / "rsync")


class PipelineRunner:
    """Runs a brand's pipelines. The forge's directory gets their `cache` and their `artifacts`."""

    def __init__(self, forge: Forge, brand: str, tools: RunnerPrograms, strake: RunCommand) -> None:
        self._forge = forge
        self._brand = brand
        self._tools = tools
        self._strake = strake
        write_program(forge.programs / "rsync", f'{_KEEP_CHECKOUT}\nexec "{tools.rsync}" "$@"\n')
        (forge.directory / "cache").mkdir()
        for name in ("requests", "replies"):
            os.mkfifo(forge.directory / name)
        for name, (inputs, script) in _ACTIONS.items():
            _write_action(forge.directory, name, inputs, script)

    def start(self, platform: str, trigger: Trigger) -> tuple[bool, str]:
        """Run a pipeline. Return whether it has passed, and its log."""
        shutil.rmtree(self._forge.directory / "artifacts", ignore_errors=True)
        with tempfile.TemporaryDirectory(dir=self._forge.directory) as name:
            clone = Path(name, "clone")
            run(["git", "clone", "-q", "-b", trigger.branch, self._forge.origin, clone])
            passed = (self._github if platform == "github" else self._gitlab)(clone, trigger)
            assert not list(Path(name).glob("**/trust/private/*.pem")), "a job has left a key"
            return passed, clone.with_name("log").read_text()

    def _github(self, clone: Path, trigger: Trigger) -> bool:
        """Run a workflow. act has no environments, so each job runs alone, with its secrets."""
        file = f"{github.DIRECTORY}/{self._brand}-{trigger.pipeline}.yml"
        workflow = yaml.safe_load((clone / file).read_text())
        event = "schedule" if trigger.inputs is None else "workflow_dispatch"
        assert event in workflow["on"]
        assert all(name in workflow["on"][event]["inputs"] for name in trigger.inputs or ())
        ref = f"refs/heads/{trigger.branch}"
        payload = {
            "ref": ref,
            "inputs": trigger.inputs or {},
            "repository": {"default_branch": "main"},
        }
        clone.with_name("event.json").write_text(json.dumps(payload))
        argv: list[str | Path] = [self._tools.act, event, "-W", file, "-e", "../event.json"]
        argv += ["--no-cache-server", "--no-skip-checkout", "--container-daemon-socket=-"]
        argv += ["-P", "self-hosted=-self-hosted", "-P", "ubuntu-24.04=-self-hosted"]
        argv += [f"--secret=GITHUB_TOKEN={JOB_TOKEN}", "--env=GITHUB_REPOSITORY=acme/os"]
        argv += [f"--var={name}={value}" for name, value in self._forge.variables.items()]
        for name, (commit, _) in github.ACTIONS.items():
            folder = self._forge.directory / "actions" / name
            argv.append(f"--local-repository=actions/{name}@{commit}={folder}")
        outcomes = [
            self._github_job([*argv, "--job", name], job, clone, f"https://{PROJECT}/{file}@{ref}")
            for name, job in workflow["jobs"].items()
        ]
        return all(outcomes)

    def _github_job(self, argv: list[str | Path], job: Any, clone: Path, identity: str) -> bool:
        """Run one job with its environment's secrets. `identity` goes into its identity tokens."""
        environment = job.get("environment", "")
        for name, value in self._forge.secrets.get(environment, {}).items():
            argv.append(f"--secret={name}={value}")
        tokens = GitHubTokenService(
            lambda audience: self._forge.issue_token(audience, environment, identity)
        )
        with tokens.serve():
            if job["permissions"].get("id-token") == "write":
                argv.append(f"--env=ACTIONS_ID_TOKEN_REQUEST_URL={tokens.url}/?api-version=2.0")
                argv.append(f"--env=ACTIONS_ID_TOKEN_REQUEST_TOKEN={JOB_TOKEN}")
            return self._execute(argv, clone)

    def _gitlab(self, clone: Path, trigger: Trigger) -> bool:
        _header, jobs = yaml.load_all((clone / ".gitlab-ci.yml").read_text(), yaml.CSafeLoader)
        # Make the clone look like GitLab's: a detached HEAD, and origin with the job's token.
        # gitlab-ci-local reads the project's name from the remote gcl-origin.
        for arguments in (
            ("checkout", "-q", "--detach"),
            ("branch", "-q", "-D", trigger.branch),
            ("remote", "set-head", "origin", "--delete"),
            ("remote", "set-url", "origin", f"forge://gitlab-ci-token:{JOB_TOKEN}@{PROJECT}"),
            ("remote", "add", "gcl-origin", f"https://{PROJECT}"),
        ):
            run(["git", "-C", clone, *arguments])
        for name in jobs:
            clone.with_name(f"home-{name}").mkdir()
        variables = self._gitlab_variables(
            jobs, trigger.branch, clone.with_name("home-$CI_JOB_NAME")
        )
        clone.with_name("variables.yml").write_text(json.dumps(variables))
        state = clone / ".gitlab-ci-local"
        state.mkdir()
        (state / "cache").symlink_to(self._forge.directory / "cache")
        argv: list[str | Path] = [
            *self._tools.gitlab,
            "--force-shell-executor",
            "--shell-isolation",
        ]
        argv += ["--concurrency=1", "--no-artifacts-to-source", "--variables-file=../variables.yml"]
        argv += ["--no-json-schema-validation"]  # It is slow, and ci_test.py does that.
        given = {"pipeline": trigger.pipeline, **(trigger.inputs or {})}
        clone.with_name("inputs.yml").write_text(json.dumps(given))
        passed = self._execute([*argv, "--inputs-file=../inputs.yml"], clone)
        if (state / "artifacts").exists():
            shutil.move(state / "artifacts", self._forge.directory)
        return passed

    def _gitlab_variables(self, jobs: Any, branch: str, home: Path) -> dict[str, Any]:
        """Return the content of gitlab-ci-local's variables file.

        Each variable has a value for each deployment environment in which it is set, as in
        `{"HOME": {"values": {"*": PATH}}}`, where "*" means all environments. gitlab-ci-local
        ignores `id_tokens`, so each token becomes a variable of its job's deployment environment.
        """
        forge = self._forge
        scopes = {name: dict(secrets) for name, secrets in forge.secrets.items()}
        scopes["*"] = forge.variables | {
            "CI_COMMIT_BRANCH": branch,
            "CI_SERVER_PROTOCOL": "forge",
            "HOME": str(home),
        }
        identity = f"https://{PROJECT}//.gitlab-ci.yml@refs/heads/{branch}"
        for job in jobs.values():
            for name, token in job.get("id_tokens", {}).items():
                audience = string.Template(token["aud"]).substitute(forge.variables)
                issued = forge.issue_token(audience, job["environment"], identity)
                scopes.setdefault(job["environment"], {})[name] = issued
        variables: dict[str, Any] = {}
        for scope, values in scopes.items():
            for name, value in values.items():
                variables.setdefault(name, {"values": {}})["values"][scope] = value
        return variables

    def _execute(self, argv: Sequence[str | Path], clone: Path) -> bool:
        """Run a runner, and answer the calls of `./strake` until it ends."""
        directory = self._forge.directory
        env = {
            "PATH": f"{self._forge.programs}:/usr/local/bin:/usr/bin:/bin",
            "HOME": tempfile.mkdtemp(dir=clone.parent),
            "GIT_CONFIG_NOSYSTEM": "1",
            "ACT_DISABLE_VERSION_CHECK": "1",
            "DOCKER_HOST": f"unix://{directory}/no-docker.sock",
        }
        with (
            clone.with_name("log").open("ab") as log,
            (directory / "requests").open("r+b", buffering=0) as requests,
            (directory / "replies").open("r+b", buffering=0) as replies,
            subprocess.Popen(
                isolated.command(argv),
                cwd=clone,
                env=env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            ) as runner,
        ):
            try:
                while runner.poll() is None:
                    if select.select([requests], [], [], 0.05)[0] and requests.read(1):
                        replies.write(b"%d\n" % self._answer())
            except BaseException:
                replies.write(b"1\n")
                with suppress(ProcessLookupError):
                    os.killpg(runner.pid, signal.SIGKILL)
                raise
        return runner.returncode == 0

    def _answer(self) -> int:
        """Run the command that `LAUNCHER` has asked for, and return its exit status."""
        directory = self._forge.directory
        arguments = (directory / "arguments").read_text().split("\0")[:-1]
        variables = (directory / "environment").read_text().split("\0")[:-1]
        status, output = self._strake(arguments, dict(line.split("=", 1) for line in variables))
        (directory / "output").write_text(output)
        return status


def _write_action(forge: Path, name: str, inputs: Sequence[str], script: str) -> None:
    """Write the substitute for one of GitHub's actions.

    The script gets each input as a variable: `fetch-depth` as FETCH_DEPTH. The input `path` becomes
    FILES, since PATH is taken, and a leading ~ in it is expanded.
    """
    env = {"FORGE": str(forge)}
    for field in inputs:
        variable = "FILES" if field == "path" else field.upper().replace("-", "_")
        env[variable] = f"${{{{ inputs.{field} }}}}"
    step = {"shell": "bash", "env": env, "run": f"FILES=${{FILES/#\\~/$HOME}}\n{script}"}
    action = {
        "name": name,
        "description": "A local substitute.",
        "inputs": {field: {"description": field} for field in inputs},
        "runs": {"using": "composite", "steps": [step]},
    }
    (forge / "actions" / name).mkdir(parents=True)
    (forge / "actions" / name / "action.yml").write_text(yaml.safe_dump(action))
