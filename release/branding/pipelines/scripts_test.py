"""The parts of jobs that only use git."""

import os
import subprocess

import pytest

from release.branding.pipelines import scripts

START = """
change() { mkdir -p "$(dirname "$1")"; echo "$2" >"$1"; git add -A; git commit -qm "$1"; }
git config --global user.name T && git config --global user.email t@example.org
git init -q --bare -b main origin.git && git init -q -b main job && cd job
git remote add origin ../origin.git
change ci.yml 1 && git tag release
change a 1 && git tag A && change b 1 && git tag B && git push -q origin main
"""


@pytest.fixture
def bash(tmp_path):
    env = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "PIPELINE_FILES": "ci.yml"}
    env |= {"BRANCH": "main", "DEFAULT_BRANCH": "main", "INPUT_COMMITS": "A\r\nB"}

    def run(*lines):
        argv = ["bash", "-eo", "pipefail", "-c", "\n".join([START, *lines])]
        return subprocess.run(
            argv, cwd=tmp_path, env=env, capture_output=True, text=True, check=False
        )

    return run


@pytest.mark.parametrize(
    "before", ["", "change a 1", "git cherry-pick -x A; git revert --no-edit HEAD"]
)
def test_a_hotfix_has_the_changes_of_every_commit(bash, before):
    done = bash(
        "git switch -c hotfix release",
        before,
        scripts.FINISH_HOTFIX,
        "git diff --exit-code main origin/hotfix",
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_conflict_ends_the_hotfix(bash):
    done = bash("git switch -c hotfix release", "change a 2", scripts.FINISH_HOTFIX)
    assert done.returncode == 1
    assert "A does not apply" in done.stderr


@pytest.mark.parametrize(
    ("path", "status"), [("os/brands/acme/holds.toml", 1), ("holds.toml", 1), ("other", 0)]
)
def test_an_update_is_not_pushed_past_a_new_hold(bash, path, status):
    meanwhile = f"change {path} 1; git push origin main; git reset --hard B"
    done = bash(meanwhile, "change packages.lock 2", scripts.PUSH)
    assert (done.returncode, done.stderr.count("holds have changed")) == (status, status)


def test_a_hotfix_is_repeated_with_one_more_commit(bash):
    done = bash(
        "change a 2; git tag C; git push origin main; git switch -c hotfix release",
        "INPUT_COMMITS=A,C",
        scripts.FINISH_HOTFIX,
        "INPUT_COMMITS=A,B,C",
        scripts.FINISH_HOTFIX,
        "git diff --exit-code main origin/hotfix",
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_commits_in_the_wrong_order_are_refused(bash):
    done = bash("git switch -c hotfix release", "INPUT_COMMITS=B,A", scripts.FINISH_HOTFIX)
    assert done.returncode == 1
    assert "list the oldest first" in done.stderr
