"""Runs the generated pipelines under act and gitlab-ci-local, with fake builds.

The repository is in a real S3 server, Vault enforces the roles of `ci access`, and the git server
protects its branches.
"""

import datetime
import json
import os
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from cli.testkit import call, ok, small_tree, stub_slow_operations
from release.assurance.audit import contents
from release.assurance.audit import testkit as kit
from release.branding.pipelines.testkit import grant_roles
from release.branding.pipelines.testkit_forge import PROJECT, RELEASE_LOGIN, Forge, write_program
from release.branding.pipelines.testkit_runners import (
    LAUNCHER,
    PipelineRunner,
    RunnerPrograms,
    Trigger,
)
from release.repository.bucket.testkit import s3_server
from release.signing.keys import load_keyring
from release.signing.keys.keyring import Keyless
from release.signing.keys.service.testkit import MockVault
from release.workflows.bump.report import Report
from release.workflows.bump.run import Result
from release.workflows.cut.testkit import DEB, FakeTree
from tests.harness.mocks.sigstore.authority import IdentityProvider
from tests.harness.mocks.sigstore.instance import FakeSigstore, serve
from tools.sandbox import output_cache
from tools.workspace import store_dir

pytestmark = pytest.mark.time_limit(1800)

REASON = """it's "$VAULT_ADDR" `id`; $(touch x) --all"""
HOSTED = {"github": "ubuntu-24.04", "gitlab": "saas-linux-large-amd64"}
CUT_FILE = {"github": ".github/workflows/acme-cut.yml", "gitlab": "/.gitlab-ci.yml"}


class Project:
    """A vendor's clone, and its project on a platform."""

    def __init__(self, platform, tree, vault, sigstore, tools):
        self.platform, self.tree, self.vault, self.sigstore = platform, tree, vault, sigstore
        self.git = FakeTree(tree.root).git
        self.forge = Forge(tree.root.with_name("forge"), self._issue_token)
        self.runner = PipelineRunner(self.forge, "acme", tools, self._strake)
        self.during_build = lambda: None
        self.commands = []
        self.cached_kernels = []

    def run(self, pipeline, branch="main", *, scheduled=False, fails="", **inputs):
        """Run a pipeline, and return the names of the keys that signed."""
        self.vault.signed.clear()
        self.commands.clear()
        trigger = Trigger(pipeline, None if scheduled else inputs, branch)
        passed, log = self.runner.start(self.platform, trigger)
        if passed == bool(fails) or fails not in log or not (fails or self.commands):
            pytest.fail(f"{trigger}\n{log}")
        return {name.removeprefix("acme-") for name in self.vault.signed}

    def build(self, *targets, run=""):
        kernel = store_dir() / output_cache.DIRECTORY / "kernel"
        self.cached_kernels.append(kernel.exists())
        kernel.parent.mkdir(parents=True, exist_ok=True)
        kernel.touch()
        self.during_build()
        self.tree.build(targets)

    def commit(self, subject, branch="main"):
        """Push a reviewed change, and return its commit."""
        self.during_build = lambda: None
        self.git("pull", "-q", "origin", "main")
        Path(self.git("rev-parse", "--show-toplevel"), subject).write_text(subject)
        self.git("add", "-A")
        self.git("commit", "-q", "-m", subject)
        self.git("push", "-q", "origin", f"HEAD:refs/heads/{branch}")
        return self.git("rev-parse", "HEAD")

    def current(self, channel):
        return json.loads(ok("channels", "--json").stdout)["channels"][channel]["releases"][0]

    def pushed(self, revision):
        return FakeTree(self.forge.origin).git("log", "--format=%s", revision).splitlines()

    def _issue_token(self, audience, environment, identity):
        if audience == "sigstore":
            return self.sigstore.identities.token(identity, minutes=30)
        return f"{environment} for {audience}"

    def _strake(self, arguments, env):
        # Without these settings, a command would use public servers.
        needed = ["STRAKE_DEBIAN_MIRROR", "STRAKE_DEBIAN_SNAPSHOT"]
        if "STRAKE_REPOSITORY" in env:
            needed += ["AWS_ENDPOINT_URL_S3", "STRAKE_DEBIAN_FEED", "STRAKE_KERNEL_FEED"]
        assert all(env[name] == self.forge.variables[name] for name in needed)
        self.commands.append(arguments)
        own = {name: os.environ[name] for name in ("PYTHONPATH",) if name in os.environ}
        with (
            mock.patch.dict(os.environ, env | own, clear=True),
            mock.patch.object(self.tree, "root", Path(env["PWD"])),
        ):
            done = call(*arguments)
        return done.exit_code, f"{done.output}{done.exception or ''}\n"

    def go_keyless(self):
        trust = self.tree.brand.directory / "trust"
        (trust / "trusted_root.json").write_text(json.dumps(self.sigstore.trusted_root()))
        self.tree.write("sigstore.json", self.sigstore.trust_config())
        self.forge.variables["STRAKE_SIGSTORE_CONFIG"] = str(self.tree.root / "sigstore.json")
        job = f"https://{PROJECT}/{CUT_FILE[self.platform]}@refs/heads/"
        keyless = Keyless(
            IdentityProvider.ISSUER, f"{job}main", "trusted_root.json", (f"{job}hotfix/*",)
        )
        (trust / "keyring.toml").write_text(replace(load_keyring(trust), keyless=keyless).render())
        ok("keys", "rotate")
        ok("keys", "sign", "--all")

    def set_up(self, *options):
        """Generate the pipelines, define the secrets that `ci` names, and push."""
        generated = ok("ci", self.platform, "--s3-secrets", "--json", *options)
        assert "will be refused" not in generated.stderr
        values = dict(os.environ)
        for path in self.tree.brand.directory.glob("trust/private/*.pem"):
            values[f"KEY_ACME_{path.stem.upper().replace('-', '_')}"] = path.read_text()
        for job in json.loads(generated.stdout)["jobs"][1:]:
            secrets = {name: values[name] for name in job["secrets"]}
            if job["push_secret"]:
                secrets[job["push_secret"]] = RELEASE_LOGIN
            self.forge.secrets[job["environment"]] = secrets
            self.forge.variables |= {name: values[name] for name in job["variables"]}
        write_program(self.tree.root / "strake", LAUNCHER)
        self.git("add", "-A")
        self.git("commit", "-q", "-m", "Release from CI")
        self.git("remote", "add", "origin", str(self.forge.origin))
        self.git("push", "-q", "origin", "main")


@pytest.fixture(scope="module")
def tools():
    return RunnerPrograms.get()


@pytest.fixture(scope="module")
def bucket(tmp_path_factory):
    with s3_server(tmp_path_factory.mktemp("bucket")) as server:
        yield server


@pytest.fixture(params=["github", "gitlab"])
def project(request, tools, bucket, tmp_path, monkeypatch):
    for name in list(os.environ):
        if name.startswith(("VAULT_", "BAO_", "AWS_")) or "proxy" in name.lower():
            monkeypatch.delenv(name)
    tree = small_tree(tmp_path, monkeypatch)
    stub_slow_operations(monkeypatch)
    tree.name = "acme"

    def bump(request, effects):
        tree.write("updated", tree.git("rev-parse", "HEAD"))
        tree.git("add", "updated")
        tree.git("commit", "-q", "-m", f"Update {', '.join(request.only) or 'everything'}")
        return Result(mock.Mock(Report, changes=()), tree.git("rev-parse", "HEAD"))

    monkeypatch.setattr("release.workflows.bump.run.bump", bump)
    monkeypatch.setattr("cli.commands.system.brand.run_build", lambda *targets: tree.build(targets))
    monkeypatch.delattr("sigstore.models.ClientTrustConfig.production")
    package = tmp_path / "mirror/debian/pool/main/b/bash/bash_5.2_amd64.deb"
    package.parent.mkdir(parents=True)
    package.write_bytes(DEB)
    feeds = kit.write_feeds(
        tmp_path, kit.tracker(("openssl", "CVE-2026-1000", {"fixed_version": "3.0-2"}))
    )
    with MockVault().serve() as vault, serve(FakeSigstore()) as sigstore:
        own = {"STRAKE_BRAND": "acme", "STRAKE_REPOSITORY": f"{bucket.url}/{tmp_path.name}"}
        for name, value in (own | vault.environment() | bucket.env).items():
            monkeypatch.setenv(name, value)
        made = Project(request.param, tree, vault, sigstore, tools)
        made.forge.variables = {
            "STRAKE_DEBIAN_MIRROR": str(tmp_path / "mirror"),
            "STRAKE_DEBIAN_SNAPSHOT": "off",
            "STRAKE_DEBIAN_FEED": feeds.debian,
            "STRAKE_KERNEL_FEED": feeds.kernel,
        }
        monkeypatch.setattr("cli.commands.releases.cut.run_build", made.build)
        ok("brand", "new", "acme")
        yield made


def make_keys(*options):
    ok("keys", "init", "--generate", *options)
    ok("keys", "sign", "--all")
    ok("brand", "secure-boot", *options)


def test_a_release_and_an_emergency_on_hosted_runners(project, monkeypatch, tmp_path):
    run = project.run
    make_keys("--service", project.vault.PREFIX)
    project.go_keyless()
    project.set_up("--runner", HOSTED[project.platform])
    grant_roles(ok("ci", "access", project.platform, "--project", "acme/os").stdout, project.vault)
    assert run("bump", scheduled=True) == set()

    project.during_build = lambda: project.commit("Meanwhile")
    assert run("cut", channel="alpha") == {"alpha-1", "online-1", "secure-boot"}
    version = project.current("alpha")["version"]
    assert project.pushed(f"acme/v{version}")[0] == f"Sign the UKI of {version}"
    assert {f"Sign the UKI of {version}", "Meanwhile", "Update everything"} <= set(
        project.pushed("main")
    )

    files = {".cdx.json": ("sbom-cyclonedx", kit.cyclonedx([kit.control("openssl", "3.0-1")]))}
    audited = contents.of_directory(kit.write_release(tmp_path / "sbom", files, version))
    with monkeypatch.context() as patch:  # The fake build's SBOM lists no Debian package.
        patch.setattr(contents, "of_published", lambda *_: audited)
        assert run("advise", scheduled=True) == {"alpha-1", "online-1"}

    with mock.patch.object(project.tree, "boot_problems", ("sshd failed",)):
        run("qualify", scheduled=True, fails="boot")
    kept = {path.name for path in project.forge.directory.glob("artifacts/**/*")}
    assert {"report.html", "failure.txt"} <= kept
    run("promote", channel="beta", version=version, fails="boot")
    assert run("qualify", channel="beta", version=version, retry="true") == {"qualifiers-1"}
    assert run("promote", channel="beta", version=version) == {"beta-1", "online-1"}
    stable = {"stable-1", "online-1"}
    assert run("promote", channel="stable", version=version, rollout="10") == stable
    assert project.current("stable")["rollout"] == 10
    assert run("pause", channel="stable", version=version) == stable
    assert project.current("stable")["rollout"] == 0
    run("rollout", channel="stable", version=version, rollout="100")

    run("hotfix", channel="stable", commits=project.commit("Fix"))
    branch = f"hotfix/acme/stable-{version}"
    run("bump", branch, only="openssl")
    signed = run("cut", branch, channel="stable", barrier=version, waive="all", why=REASON)
    assert signed == stable | {"secure-boot"}
    fixed = project.current("stable")
    subjects = set(project.pushed(f"acme/v{fixed['version']}"))
    assert subjects & {"Fix", "Update openssl", "Meanwhile"} == {"Fix", "Update openssl"}
    assert (fixed["barrier"], fixed["rollout"]) == (version, 100)
    assert json.dumps(REASON) in json.dumps(fixed["qualification"])
    assert project.cached_kernels.count(False) == 1
    ok("verify")
    assert "of 1 required" in call("reproduce", fixed["version"], "--status").stdout

    run("rules", channel="stable", remove_barrier=version, why="It was not needed")
    run("withdraw", version=version, why=REASON)
    channels = json.loads(ok("channels", "--json").stdout)["channels"]
    assert [len(channel["withdrawn"]) for channel in channels.values()] == [1, 1, 1]

    later = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=70)
    monkeypatch.setattr("cli.commands.releases.refresh.now", lambda: later)
    assert run("refresh", scheduled=True) == {"online-1"}
    assert run("renew", scheduled=True) == {"alpha-1", "beta-1"} | stable


def test_own_runners_with_keys_in_secrets_and_a_wrong_setup(project):
    run, secrets = project.run, project.forge.secrets
    with (project.tree.brand.directory / "brand.toml").open("a") as file:
        file.write('\n[channels.lts2027]\nurl = "https://lts.example.org"\n')
    make_keys()
    project.set_up()
    run("test")
    name = "DEPLOY_KEY" if project.platform == "github" else "PUSH_TOKEN"
    with mock.patch.dict(secrets["acme-cut-alpha"], {name: "dummy-login-without-bypass"}):
        run("cut", channel="alpha", fails="origin refuses the cut's commits")
    assert "no repository" in str(call("channels").exception)
    run("cut", channel="alpha")
    version = project.current("alpha")["version"]
    run("hotfix", channel="lts2027", version=version)
    run("cut", f"hotfix/acme/lts2027-{version}", channel="lts2027")
    run("withdraw", channel="alpha", version=version, why="It is bad")
    ok("verify")

    unreviewed = project.commit("Unreviewed", "feature")
    run("hotfix", channel="lts2027", commits=unreviewed, fails="is not a commit of main")
    run("cut", "feature", channel="alpha", fails="only on the default branch and")
    run("refresh", "feature", fails="only on the default branch")
    secrets["acme-refresh"].clear()
    run("refresh", scheduled=True, fails="the secret is not set")
    if project.platform == "gitlab":
        run("pause", channel="beta", version=version, rollout="5", fails="takes no input rollout")
