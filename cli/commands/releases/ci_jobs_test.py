"""Runs the generated jobs in the order of a release, with fake builds.

Each job is the generated script, run by bash in a fresh clone, with the variables that its platform
would set. Vault enforces the roles of `ci access`. `./strake` hands its arguments and its
environment to this process, which runs the command.
"""

from __future__ import annotations

import datetime
import json
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

import pytest

from cli.options.feeds import FeedFlags, open_feeds
from cli.testkit import call, ok, small_tree, stub_slow_operations
from release.assurance.audit import contents
from release.assurance.audit import testkit as kit
from release.signing.keys.service.testkit import MockVault
from release.vendor.pipelines.testkit import Platform, Trigger, grant_roles
from release.workflows.bump.report import Report
from release.workflows.bump.run import Result
from release.workflows.cut.testkit import FakeTree

LAUNCHER = """\
#!/bin/bash
printf '%s\\0' "$@" >"$EXCHANGE/arguments"
env -0 >"$EXCHANGE/environment"
echo >&"$REQUESTS"
read -r status <&"$REPLIES"
exit "$status"
"""
REASON = """it's "$VAULT_ADDR" `id`; $(touch x) --all"""


@dataclass
class Project:
    tree: FakeTree
    platform: Platform
    home: Path
    during_command: object = None

    def run(self, pipeline, branch="main", *, scheduled=False, fails="", **inputs):
        """Run a pipeline's jobs, and return the names of the keys that signed."""
        trigger = Trigger(pipeline, None if scheduled else inputs, branch)
        jobs, vault = self.platform.start(self.home, trigger), self.platform.vault
        assert jobs
        vault.signed.clear()
        for job in jobs:
            self.tree.root = self.home.with_name("job")
            git(self.home.parent, "clone", "-q", "-b", branch, "origin.git", "job")
            self.tree.git("checkout", "-q", "--detach")
            status, log = self._script(job)
            assert (status != 0) == bool(fails), (job.name, log)
            assert fails in log
            assert not list(self.tree.root.glob("os/brands/acme/trust/private/*.pem"))
            shutil.rmtree(self.tree.root)
            self.tree.root = self.home
        return {name.removeprefix("acme-") for name in vault.signed}

    def _script(self, job):
        exchange = self.home.parent
        (requests, to_us), (from_us, replies) = os.pipe(), os.pipe()
        env = {name: os.environ[name] for name in ("PATH", "XDG_CACHE_HOME")} | dict(job.env)
        env |= {"HOME": str(exchange), "EXCHANGE": str(exchange), "GIT_CONFIG_NOSYSTEM": "1"}
        env |= {"REQUESTS": str(to_us), "REPLIES": str(from_us)}
        argv, log = ["bash", "-eo", "pipefail", "-c", job.script], ""
        with (exchange / "log").open("wb") as file:
            shell = subprocess.Popen(
                argv,
                cwd=self.tree.root,
                env=env,
                pass_fds=(to_us, from_us),
                stdout=file,
                stderr=file,
            )
        os.close(to_us)
        os.close(from_us)
        with shell, open(requests) as reader, open(replies, "w") as writer:
            for _ in reader:
                arguments, variables = (
                    (exchange / name).read_text().split("\0")[:-1]
                    for name in ("arguments", "environment")
                )
                given = dict(each.split("=", 1) for each in variables)
                if "PYTHONPATH" in os.environ:
                    given["PYTHONPATH"] = os.environ["PYTHONPATH"]
                with mock.patch.dict(os.environ, given, clear=True):
                    done = call(*arguments)
                log += f"{done.output}{done.exception or ''}\n"
                if self.during_command:
                    self.during_command()
                print(done.exit_code, file=writer, flush=True)
        return shell.returncode, log + (exchange / "log").read_text()

    def current(self, channel):
        return json.loads(ok("channels", "--json").stdout)["channels"][channel]["releases"][0]

    def pushed(self, revision):
        return git(self.home.with_name("origin.git"), "log", "--format=%s", revision).splitlines()


def git(directory, *args):
    return FakeTree(directory).git(*args)


@pytest.fixture
def make_project(tmp_path, monkeypatch):
    for name in list(os.environ):
        if name.startswith(("VAULT_", "BAO_")) or "proxy" in name.lower():
            monkeypatch.delenv(name)
    tree = small_tree(tmp_path, monkeypatch)
    stub_slow_operations(monkeypatch)
    tree.name = "acme"
    monkeypatch.setenv("STRAKE_BRAND", "acme")
    monkeypatch.setenv("STRAKE_REPOSITORY", str(tmp_path / "repository"))

    def bump(request, effects):
        tree.write("updated", tree.git("rev-parse", "HEAD"))
        tree.git("add", "updated")
        tree.git("commit", "-q", "-m", f"Update {', '.join(request.only) or 'everything'}")
        return Result(mock.Mock(Report, changes=()), tree.git("rev-parse", "HEAD"))

    monkeypatch.setattr("release.workflows.bump.run.bump", bump)
    monkeypatch.setattr("cli.commands.system.brand.run_build", lambda *targets: tree.build(targets))

    def make(platform, service):
        ok("brand", "new", "acme")
        with (tree.brand.directory / "brand.toml").open("a") as file:
            file.write('\n[channels.lts2027]\nurl = "https://lts.example.org"\n')
        options = ("--service", vault.PREFIX) if service else ()
        ok("keys", "init", "--generate", *options)
        ok("keys", "sign", "--all")
        ok("brand", "secure-boot", *options)
        jobs = json.loads(ok("ci", platform, "--json").stdout)["jobs"]
        private, secrets = tree.brand.directory / "trust/private", {}
        if service:
            grant_roles(ok("ci", "access", platform, "--project", "acme/os").stdout, vault)
        for job in jobs:
            pems = ((private / f"{name}.pem").read_text() for name in job["keys"])
            secrets[job["environment"]] = dict(zip(job["secrets"], pems, strict=False))
        tree.write("strake", LAUNCHER)
        (tree.root / "strake").chmod(0o755)
        tree.git("add", "-A")
        tree.git("commit", "-q", "-m", "Release from CI")
        git(tmp_path, "init", "-q", "--bare", "-b", "main", "origin.git")
        tree.git("remote", "add", "origin", str(tmp_path / "origin.git"))
        tree.git("push", "-q", "origin", "main")
        return Project(tree, Platform(platform, "acme", vault, secrets), tree.root)

    with MockVault().serve() as vault:
        for name, value in vault.environment().items():
            monkeypatch.setenv(name, value)
        yield make


@pytest.mark.parametrize("platform", ["github", "gitlab"])
def test_the_jobs_release_in_order(platform, make_project, monkeypatch):
    project = make_project(platform, service=True)
    tree, run = project.tree, project.run
    assert run("test") == set()
    assert run("bump", scheduled=True) == set()

    def colleague_pushes():
        project.during_command = None
        git(project.home, "pull", "-q", "origin", "main")
        git(project.home, "commit", "-q", "--allow-empty", "-m", "Meanwhile")
        git(project.home, "push", "-q", "origin", "main")

    project.during_command = colleague_pushes
    cutting = {"artifacts-1", "online-1", "secure-boot"}
    assert cutting | {"alpha-1"} <= run("cut", channel="alpha")
    version = project.current("alpha")["version"]
    assert project.pushed(f"acme/v{version}")[0] == f"Sign the UKI of {version}"
    assert {f"Sign the UKI of {version}", "Meanwhile"} <= set(project.pushed("main"))

    feeds = kit.write_feeds(
        project.home.parent,
        kit.tracker(("openssl", "CVE-2026-1000", {"fixed_version": "3.0-2"})),
        [kit.cna_record("CVE-2026-2000", ["net/x25/a.c"])],
    )
    flags = FeedFlags(feeds.debian, feeds.kernel)
    sbom = kit.cyclonedx([kit.control("libssl", "3.0-1", "openssl")])
    files = {".cdx.json": ("sbom-cyclonedx", sbom)}
    audited = contents.of_directory(kit.write_release(project.home.parent / "sbom", files, version))
    with monkeypatch.context() as patch:  # The fake build's SBOM lists no Debian package.
        patch.setattr(contents, "of_published", lambda *_: audited)
        patch.setattr(
            "cli.commands.releases.advise.open_feeds", lambda _, own: open_feeds(flags, own)
        )
        assert run("advise", scheduled=True) == {"alpha-1", "online-1"}
    assert (project.home.parent / "repository/advisories/alpha/feed.atom").is_file()

    run("promote", channel="beta", version=version, fails="beta")
    assert run("qualify", scheduled=True) == {"qualifiers-1"}
    assert run("promote", channel="beta", version=version) == {"beta-1", "online-1"}
    run("qualify", channel="stable", version=version)
    assert run("promote", channel="stable", version=version, rollout="10") == {
        "stable-1",
        "online-1",
    }
    assert project.current("stable")["rollout"] == 10

    tree.git("pull", "-q", "--tags", "origin", "main")
    for channel in ("stable", "lts2027"):
        branch = json.loads(ok("hotfix", "stable", "--for", channel, "--json").stdout)["branch"]
        tree.git("push", "-q", "origin", branch)
        run("bump", branch, only="openssl")
        waiver = {"waive": "all", "why": REASON, "allow_regressions": "true"}
        waiver = waiver if channel == "lts2027" else {}
        signed = run("cut", branch, channel=channel, **waiver)
        assert signed - {"qualifiers-1"} == cutting | {f"{channel}-1"}
        fixed = project.current(channel)
        assert "Update openssl" in project.pushed(f"acme/v{fixed['version']}")
        tree.git("switch", "-q", "main")
        tree.git("fetch", "-q", "--tags", "origin")
    assert json.dumps(REASON) in json.dumps(fixed["qualification"])

    assert run("refresh", scheduled=True) == {"online-1"}
    run("refresh", branch, fails="only on the default branch")
    tree.git("push", "-q", "origin", "main:refs/heads/feature")
    run("cut", "feature", channel="alpha", fails="only on the default branch and")
    ok("verify")

    later = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=70)
    monkeypatch.setattr("cli.commands.releases.channels.now", lambda: later)
    assert run("refresh", scheduled=True) == {"online-1"}
    channels = {f"{name}-1" for name in ("alpha", "beta", "stable", "lts2027")}
    assert run("renew", scheduled=True) == channels | {"online-1"}


def test_key_files_come_from_secrets_and_are_removed(make_project):
    project = make_project("github", service=False)
    project.run("cut", channel="alpha")
    project.run("refresh", scheduled=True)
    project.platform.secrets["acme-refresh"].clear()
    project.run("refresh", scheduled=True, fails="the secret is not set")
    ok("verify")
