"""The shell code that jobs share.

What a user types when starting a pipeline reaches a job only as an environment variable, which the
script quotes. A platform also sets BRANCH, DEFAULT_BRANCH and, for a hotfix, PIPELINE_FILES.
"""

import posixpath
from collections.abc import Iterator, Sequence

from release.branding.pipelines.identities import Identity
from release.branding.pipelines.inputs import Input
from release.signing.keys.setup import PRIVATE

REPORT = "dist/ci-report"
REPORT_MINUTES = 10
"""A command ends this long before its job, which leaves time to save the report and the cache."""
KERNELS = "~/.cache/strake/named/strake/kept"
"""The directory of compiled kernels, which is all that a hosted runner saves between jobs.

The rest of the build cache is large, and quick to fill again.
"""

ON_DEFAULT_BRANCH = """\
if [ "$BRANCH" != "$DEFAULT_BRANCH" ]; then
  echo "error: this job runs only on the default branch" >&2
  exit 1
fi"""
ON_RELEASE_BRANCH = """\
case "$BRANCH" in
  "$DEFAULT_BRANCH" | hotfix/*) ;;
  *) echo "error: this job runs only on the default branch and on hotfix branches" >&2; exit 1 ;;
esac"""
CHECK_OUT_NEWEST = """\
# An earlier job may have pushed while this one waited.
git fetch --quiet --prune origin '+refs/heads/*:refs/remotes/origin/*' '+refs/tags/*:refs/tags/*'
git remote set-head origin "$DEFAULT_BRANCH"
git checkout --quiet -B "$BRANCH" "refs/remotes/origin/$BRANCH"\
"""
TRY_PUSH = 'git push --quiet --dry-run origin "HEAD:refs/heads/$BRANCH"'
"""Fails before the long work if the job has no right to push."""
PUSH = """\
updated=$(git rev-parse HEAD)
git pull --no-rebase --no-edit origin "refs/heads/$BRANCH"
if ! git diff --quiet "$updated" HEAD -- ':(glob)**/holds.toml'; then
  echo "error: the holds have changed during the update, so nothing was pushed; bump again" >&2
  exit 1
fi
git push origin "HEAD:refs/heads/$BRANCH"\
"""
"""Merges what others have pushed during a package update, and pushes.

holds.toml lists the packages that must stay at their versions. If someone has changed it meanwhile,
the job fails without a push, because the update may have moved a package that is now held.
"""
FINISH_HOTFIX = """\
default="refs/remotes/origin/$DEFAULT_BRANCH"
read -r -a commits <<<"${INPUT_COMMITS//[,[:space:]]/ }"
earlier=()
for name in "${commits[@]}"; do
  # This job may push without a review, so it takes only commits that have had one.
  if ! commit=$(git rev-parse --quiet --verify --end-of-options "$name^{commit}") ||
    ! git merge-base --is-ancestor "$commit" "$default"; then
    echo "error: $name is not a commit of $DEFAULT_BRANCH" >&2
    exit 1
  fi
  for other in "${earlier[@]}"; do
    if [ "$other" != "$commit" ] && git merge-base --is-ancestor "$commit" "$other"; then
      echo "error: $name is older than a commit before it; list the oldest first" >&2
      exit 1
    fi
  done
  earlier+=("$commit")
  picked=$(git rev-list -1 --grep="cherry picked from commit $commit" "$default..HEAD")
  if [ -n "$picked" ] && [ -z "$(git rev-list --grep="reverts commit $picked" "$picked..")" ]; then
    echo "note: the branch already has $name"
  elif git cherry-pick -x --mainline 1 "$commit"; then
    continue
  elif git rev-parse --quiet --verify CHERRY_PICK_HEAD && git diff --cached --quiet; then
    git cherry-pick --skip
    echo "note: the branch already has the changes of $name"
  else
    echo "error: $name does not apply, so nothing was pushed" >&2
    echo "hint: leave it out; if the branch lacks it, add it by a pull or merge request" >&2
    exit 1
  fi
done
# The release's own pipelines may name keys and runners that are gone.
git checkout "$default" -- "$PIPELINE_FILES"
git diff --cached --quiet || git commit --quiet --message "Take the current pipelines"
git push origin HEAD
echo "next, start bump or cut on the branch $(git branch --show-current)"\
"""
"""Cherry-picks the commits of the input `commits` onto a new hotfix branch, and pushes it.

A commit that the branch already has is skipped, unless the branch has reverted it. The branch
starts from an old release, so it also gets the default branch's current pipeline files.
"""
COLLECT_REPORT = f"""\
report="$PWD/{REPORT}"
keep() {{
  mkdir -p "$report/$2"
  if [ -d "$1" ]; then
    (cd "$1" && find . -type f -size -20M -newer "$report/.start" \\
      -exec cp --parents -t "$report/$2" {{}} +)
  fi
}}
if [ -e "$report/.start" ]; then
  keep dist/qualification qualification
  keep "${{XDG_CACHE_HOME:-$HOME/.cache}}/strake/named/strake/log" build
fi
"""
"""Copies into the report the logs and test results that were written after `START_REPORT` ran."""
START_REPORT = f"mkdir -p {REPORT} && touch {REPORT}/.start"
_REMOTE_TOKEN = """\
if [ -n "${STRAKE_REMOTE_TOKEN:-}" ]; then
  printf '%s\\n' "$STRAKE_REMOTE_TOKEN" >"$token_file"
  export STRAKE_REMOTE_TOKEN_FILE="$token_file"
fi
unset STRAKE_REMOTE_TOKEN"""


def options(inputs: Sequence[Input]) -> Iterator[str]:
    """Yield the lines that put an option for each given input into "$@"."""
    yield "set --"
    for field in inputs:
        option = f"--{field.name.replace('_', '-')}"
        value = f"${field.variable}"
        if field.is_flag:
            yield f'if [ "{value}" = true ]; then set -- "$@" {option}; fi'
        else:
            yield f'if [ -n "{value}" ]; then set -- "$@" "{option}={value}"; fi'


def refuse(condition: str, message: str) -> str:
    """Return a line that fails the job if `condition`, an expression for test(1), is true."""
    return f'if [ {condition} ]; then echo "error: {message}" >&2; exit 1; fi'


def secret_files(identity: Identity | None, *, builds: bool) -> Iterator[str]:
    """Yield the lines that turn secrets into files: the keys, and the remote worker's token."""
    keys = [key for key in identity.keys if key.file] if identity else []
    paths = [key.file for key in keys]
    if builds:
        yield "token_file=$(mktemp)"
        paths.append('"$token_file"')
    if paths:
        yield f"trap 'rm -f {' '.join(paths)}' EXIT"
    if builds:
        yield _REMOTE_TOKEN
    for folder in dict.fromkeys(posixpath.dirname(key.file) or "." for key in keys):
        yield f"mkdir -p {folder}"
        if posixpath.basename(folder) == PRIVATE:
            yield f"echo '*' >{folder}/.gitignore"
    for key in keys:
        (secret,) = key.secrets
        yield f': "${{{secret}:?the secret is not set for this environment}}"'
        yield f"(umask 077 && printf '%s\\n' \"${secret}\" >{key.file})"
        yield f"unset {secret}"


def with_timeout(script: str, minutes: int) -> str:
    """Return a script that runs `script`, and ends it with an error after `minutes`."""
    return f"""\
cat >"$RUNNER_TEMP/job.sh" <<'END_OF_JOB'
{script.rstrip()}
END_OF_JOB
status=0
timeout --kill-after=1m {minutes}m bash -eo pipefail "$RUNNER_TEMP/job.sh" || status=$?
if [ "$status" -eq 124 ]; then echo "error: the job did not end within {minutes} minutes" >&2; fi
exit "$status"
"""
