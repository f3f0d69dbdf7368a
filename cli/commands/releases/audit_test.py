import json
import shutil

import pytest

from cli.testkit import call, small_tree
from release.assurance.audit import testkit
from release.assurance.audit.testkit import cna_record, control, cyclonedx, kernel_inputs, tracker
from release.contents.artifacts import artifact_set
from release.manifest import Policy, Release, load_manifest
from release.repository import Repository, add, collect_garbage, promote, withdraw
from release.rules.policy import ChannelRules, QualificationPolicy
from release.signing.sigstore import KeySigner, sign_release
from release.source_tree.versions import load
from release.testkit import DAY, NOW, ONE, TWO, make_repository
from release.workflows.qualify import execute, plan
from services.lib.errors import StrakeError

FIXED, OPEN, UNUSED = (f"CVE-2026-{number}" for number in (1001, 1002, 1003))
EVIDENCE = kernel_inputs(unused=["net/bt.c"])


def system(openssl):
    return cyclonedx([control("libssl3", openssl, "openssl")])


@pytest.fixture(scope="module")
def published(tmp_path_factory):
    directory = tmp_path_factory.mktemp("audit")
    repository = make_repository(directory)
    for version, openssl in ((ONE, "3.5-1"), (TWO, "3.5-2")):
        files = {
            ".root": ("slot", b"slot"),
            ".efi": ("uki", b"uki"),
            ".cdx.json": ("sbom-cyclonedx", system(openssl)),
            "-kernel-inputs.json.xz": ("kernel-inputs", EVIDENCE),
        }
        folder = testkit.write_release(directory / str(version), files, str(version))
        signer, statements = KeySigner(repository.keys.signers("artifacts")[0]), directory / openssl
        sign_release(load_manifest(folder), {}, signer, statements)
        add(repository, Release(version, folder, statements), "alpha", Policy(), NOW)
    promote(repository, ONE, "alpha", "beta", NOW)
    return repository


@pytest.fixture
def audit(published, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr("cli.commands.releases.audit.brand_dir", lambda _: tmp_path)
    debian = tracker(
        ("openssl", FIXED, {"fixed_version": "3.5-2", "description": "\x1b[2Jflaw\nforged"}),
        ("openssl", OPEN, {"nodsa": "Minor issue", "nodsa_reason": "postponed"}),
    )
    feeds = testkit.write_feeds(tmp_path, debian, [cna_record(UNUSED, ["net/bt.c"])])
    options = ["--debian-feed", feeds.debian, "--kernel-feed", feeds.kernel]
    options += ["--repository", str(published.store.directory)]
    options += ["--root", str(published.keys.path / "1.root.json")]
    return lambda *arguments: call("audit", *options, *arguments)


def test_a_channel_with_a_fixable_vulnerability_fails(audit):
    done = audit("beta")
    assert done.exit_code == 3, done.output
    lines = done.stdout.splitlines()
    assert lines[0].startswith("Debian feed: ")
    assert lines[3:8] == [
        "324.0.0 (beta), lean flavor: 1 fixable, 1 open, 1 not affected, 0 fixed",
        "  openssl 3.5-1, in libssl3 (image)",
        f"    {FIXED}  fixable with 3.5-2  unrated  \ufffd[2Jflaw forged",
        f"    {OPEN}  open                unrated  A flaw",
        "  Not affected by 1, because the kernel's build does not use their files.",
    ]
    assert f"error: {FIXED} fails the audit" in done.stderr
    assert "`./strake bump`" in done.stderr
    assert audit("alpha").exit_code == audit("beta", "--fail-on", "never").exit_code == 0
    assert audit("alpha", "--fail-on", "open").exit_code == 3


def test_json_lists_each_release_once(audit):
    document = json.loads(audit("alpha", "beta", "324.0.0", "--json").stdout)
    assert not document["passed"]
    assert [each["name"] for each in document["feeds"]] == ["debian", "kernel"]
    new, old = document["releases"]
    assert (new["channels"], old["channels"], old["version"]) == (["alpha"], ["beta"], "324.0.0")
    assert new["counts"] == {"fixable": 0, "open": 1, "not_affected": 1, "fixed": 1}
    linux, openssl = old["sources"]
    assert linux["findings"][0]["justification"] == "vulnerable_code_not_present"
    assert [each["fails"] for each in openssl["findings"]] == [True, False]


def test_one_vulnerability_is_explained(audit):
    text = audit("alpha", "--cve", f"{FIXED.lower()},{UNUSED}", "--cve", "CVE-2026-9999").stdout
    assert "fixed since 3.5-2" in text
    assert "neither compiled nor included net/bt.c" in text
    assert "The feeds do not list CVE-2026-9999" in text
    assert OPEN not in text


def test_the_brands_file_has_decisions_and_the_threshold(audit, tmp_path):
    (tmp_path / "audit.toml").write_text(
        f'[[decision]]\nid = "{FIXED}"\npackage = "openssl"\n'
        'status = "accepted"\nreason = "Soon."\n'
    )
    done = audit("beta", "--all")
    assert done.exit_code == 0, done.output
    assert "Decision: Soon." in done.stdout
    assert "changes no finding" in audit("alpha").stdout
    (tmp_path / "audit.toml").write_text('[threshold]\nfail_on = "open"\n')
    assert audit("alpha").exit_code == 3


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["stable"], "stable"),
        (["999.0.0"], "no channel contains 999.0.0"),
        (["stabel"], "is not a channel"),
        (["alpha", "--flavor", "metal"], "has no metal flavor"),
        (["alpha", "--debian-feed", "/none"], "cannot read the Debian feed"),
        (["alpha", "--max-age", "1ns"], "stale"),
        (["alpha", "--cve", "openssl"], "is not an ID"),
    ],
)
def test_an_audit_that_cannot_run_prints_no_result(audit, arguments, message):
    done = audit(*arguments)
    assert done.exit_code in (1, 2)
    assert not done.stdout
    is_ours = isinstance(done.exception, StrakeError)
    assert message in (done.exception.message if is_ours else done.stderr)


def test_the_work_tree_builds_only_what_the_audit_reads(audit, tmp_path, monkeypatch):
    tree, built = small_tree(tmp_path / "small", monkeypatch), []
    monkeypatch.setattr("cli.commands.releases.audit.brand_dir", lambda _: tree.brand.directory)
    monkeypatch.setattr("cli.commands.releases.audit.repo_root", lambda: tree.root)
    monkeypatch.setattr(
        "cli.commands.releases.audit.run_build", lambda *targets: built.extend(targets)
    )
    runc = cyclonedx([control("runc", "1-1")], "")
    for spec in artifact_set(tree.root, tree.brand, load(tree.root).version).specs:
        content = {"sbom-cyclonedx": system("3.5-1"), "kernel-inputs": EVIDENCE}
        spec.path(tree.root).parent.mkdir(parents=True, exist_ok=True)
        spec.path(tree.root).write_bytes(content.get(spec.kind, runc))
    done = audit("--flavor", "default")
    assert done.exit_code == 3, done.output
    assert "The work tree, lean flavor: 1 fixable, 1 open, 1 not affected" in done.stdout
    assert set(built) == {"os/kernel:kernel", "release/sbom:papers", "release/sbom:parts-sbom"}


def test_a_policy_can_require_the_audit(tmp_path):
    policy = QualificationPolicy(channels={"stable": ChannelRules(also=("audit",))})
    assert "audit" not in [job.name for job in plan.required(policy, "beta")]
    (job,) = (job for job in plan.required(policy, "stable") if job.name == "audit")
    for fields, release in (({"release": "/r"}, ["/r"]), ({}, [])):
        setting = execute.Setting(tmp_path, tmp_path / "acme", lambda: tmp_path, fields=fields)
        words = execute._arguments(job, setting, tmp_path, tmp_path)
        assert words[words.index("audit") + 1 :] == [*release, "--brand", "acme"]


def test_a_withdrawn_release_is_audited_after_its_images_are_gone(audit, published, tmp_path):
    copy = Repository(shutil.copytree(published.store.directory, tmp_path / "copy"), published.keys)
    withdraw(copy, ONE, "It is bad.", NOW)
    for days in (0, 15):
        collect_garbage(copy, NOW + days * DAY)
    assert not list(copy.store.targets.glob(f"*/{ONE}/*.root"))
    (tmp_path / "holds.toml").write_text(
        '[[hold]]\npackage = "openssl"\nversion = "1"\nreason = "Bad."\nexpires = 2999-01-01\n'
    )
    done = audit(str(ONE), "--repository", str(tmp_path / "copy"))
    assert done.exit_code == 3, done.exception
    assert f"{ONE} (withdrawn), lean flavor: 1 fixable, 1 open, 1 not affected" in done.stdout
    assert "openssl is held at 1 until 2999-01-01" in done.stdout
    next(copy.store.targets.glob(f"alpha/{ONE}/*.cdx.json")).write_text("{}")
    done = audit(str(ONE), "--repository", str(tmp_path / "copy"))
    assert "is not the file that was signed" in done.exception.message


def test_a_github_id_is_understood_as_machines_show_it(audit):
    assert "GHSA-2222-cccc-x9x9" in audit("beta", "--cve", "GHSA-2222-CCCCX9X9").output
