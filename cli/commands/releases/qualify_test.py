"""Tests of `qualify` and of the gate in `promote` and `cut`, with fake builds and machines."""

import json
import re
import shutil
import xml.etree.ElementTree as ET
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from cli.testkit import call, small_tree
from release.rules.result import Outcome
from release.signing.keys import load_keyring
from release.workflows.cut.testkit import NOW, assert_nothing_published
from release.workflows.qualify import runner
from release.workflows.qualify.verdict import Verdict

FIRST = "324.0.0"


@dataclass
class Checks:
    """Fakes every check of the table. A value in `ends` is a verdict or an exception."""

    execute: object
    ends: dict = field(default_factory=dict)
    ran: list = field(default_factory=list)

    def __call__(self, job, setting, directory, tick):
        self.ran.append(job.name)
        if job.own:
            return self.execute(job, setting, directory, tick)
        end = self.ends.pop(job.name, Verdict(Outcome.PASSED))
        if isinstance(end, BaseException):
            raise end
        return end


@pytest.fixture
def ungated(tmp_path, monkeypatch):
    made = small_tree(tmp_path, monkeypatch)
    for module in (
        "cut",
        "channels",
        "promote",
        "refresh",
        "export_oci",
        "keys",
        "qualify",
        "rules",
        "verify",
    ):
        monkeypatch.setattr(f"cli.commands.releases.{module}.now", lambda: NOW)
    monkeypatch.setenv("STRAKE_KEYS", str(tmp_path / "keys"))
    monkeypatch.setenv("STRAKE_REPOSITORY", str(tmp_path / "repository"))
    made.take_own_key()
    return made


@pytest.fixture
def checks(ungated, monkeypatch):
    fake = Checks(runner.execute)
    monkeypatch.setattr(runner, "execute", fake)
    return fake


@pytest.fixture
def tree(ungated, checks):
    _ok("keys", "gate", "--checks", "short")
    _ok("keys", "sign", "--all")
    return ungated


def _ok(*words):
    done = call(*words)
    assert done.exit_code == 0, (done.output, done.exception)
    return done


def _refused(*words):
    done = call(*words)
    assert done.exit_code != 0, done.output
    return done.output + (done.exception.render() if hasattr(done.exception, "render") else "")


def _add_to_keyring(tree, text):
    with (tree.root.parent / "keys/keyring.toml").open("a") as keyring:
        keyring.write(text)


def _statuses(checks):
    return {each["name"]: each["status"] for each in checks}


def _record(channel):
    releases = json.loads(_ok("channels", "--json").stdout)["channels"][channel]["releases"]
    return releases[0]["qualification"]


@pytest.mark.costly
def test_cut_refusal_interruption_resumption_promotion(tree, checks, tmp_path):
    _ok("cut", "alpha")
    checks.ends["update"] = KeyboardInterrupt()
    _refused("promote", FIRST, "beta")
    assert f"{FIRST} entered beta" not in _ok("channels").stdout
    assert "in alpha has these results: passed: boot, keys" in _ok("channels").stdout
    assert "  passed: boot, keys\n" in _ok("verify").stdout
    assert f"./strake promote {FIRST} beta" in _ok("qualify", FIRST).stderr
    assert checks.ran == ["keys", "boot", "update", "update"]

    tree.boot_problems = ("it was booted again",)
    _ok("promote", FIRST, "alpha", "beta")
    _ok("promote", FIRST, "beta", "stable")
    assert f"{FIRST} entered stable with: passed: keys, boot, update" in _ok("channels").stdout
    assert "  check update: passed\n" in _ok("verify", "--version", FIRST).stdout
    (verified,) = json.loads(_ok("verify", "--channel", "beta", "--json").stdout)["releases"]
    assert verified["qualification"] == _record("beta")
    page = (tmp_path / "repository/index.html").read_text()
    assert "Qualification for stable (passed: keys, boot, update)" in page


@pytest.mark.costly
def test_a_failure_is_reported_and_a_retry_is_shown_as_such(tree, checks):
    _ok("cut", "alpha")
    checks.ends["boot"] = Verdict(Outcome.FAILED, "a <hang>")
    checks.ends["update"] = Verdict(Outcome.SKIPPED, "it needs root")
    assert "failed: boot; skipped: update" in _refused("qualify", FIRST)
    output = tree.root / f"dist/qualification/strake_{FIRST}"
    suite = ET.parse(output / "junit.xml").find("testsuite")
    assert [suite.get(key) for key in ("tests", "failures", "skipped")] == ["3", "1", "1"]
    assert "failed: a &lt;hang&gt;" in (output / "report.html").read_text()

    assert "--retry" in _refused("qualify", FIRST)
    assert checks.ran[3:] == ["update"]
    assert "boot: failed: a <hang>" in _refused("promote", FIRST, "alpha", "beta")
    _ok("qualify", FIRST, "--retry")
    assert "passed after a retry: boot" in _ok("promote", FIRST, "alpha", "beta").stderr
    assert _statuses(_record("beta")["checks"])["boot"] == "passed-after-retry"


@pytest.mark.costly
def test_the_last_shard_to_finish_reports_the_results_of_all(tree, checks, tmp_path, monkeypatch):
    def run_the_other_shard_first(*arguments):
        monkeypatch.setattr(runner, "execute", checks)
        other = _ok("qualify", FIRST, "--shard", "2/2", "--output", f"{tmp_path}/two")
        assert "beta requires" in other.stderr
        return checks(*arguments)

    _ok("cut", "alpha")
    monkeypatch.setattr(runner, "execute", run_the_other_shard_first)
    last = _ok("qualify", FIRST, "--shard", "1/2", "--output", f"{tmp_path}/one")
    assert f"./strake promote {FIRST} beta" in last.stderr
    assert "missing" not in last.stdout + (tmp_path / "one/junit.xml").read_text()


@pytest.mark.costly
def test_hosts_without_publishing_keys_share_the_work(tree, checks, tmp_path):
    _ok("cut", "alpha")
    keys = shutil.copytree(tmp_path / "keys", tmp_path / "public", ignore=lambda *_: ["private"])
    _ok("export", "oci", f"{tmp_path}/stick")
    elsewhere = ("qualify", FIRST, "--keys", str(keys), "--repository", f"{tmp_path}/stick")
    assert "qualifiers" in _refused(*elsewhere)
    stranger = f"file:{tmp_path}/keys/private/beta-1.pem"
    assert "does not list this key as a qualifier" in _refused(*elsewhere, "--key", stranger)
    assert checks.ran == []
    for host in "12":
        share = ("--shard", f"{host}/2", "--output", f"{tmp_path}/host-{host}")
        key = f"file:{tmp_path}/keys/private/qualifiers-1.pem"
        assert "--add" in _ok(*elsewhere, *share, "--key", key).stderr
    assert sorted(checks.ran) == ["boot", "keys", "update"]
    (tmp_path / "junk").write_text("{}")
    _refused("qualify", FIRST, "--add", f"{tmp_path}/host-1", "--add", f"{tmp_path}/junk")
    assert not (tmp_path / "repository/qualifications").exists()
    _ok("qualify", FIRST, "--add", f"{tmp_path}/host-1", "--add", f"{tmp_path}/host-2")
    _ok("promote", FIRST, "alpha", "beta")


@pytest.mark.costly
def test_a_brands_own_check_gets_the_published_files(tree, tmp_path):
    script = "cat {previous}/*[0-9].raw.zst {release}/*[0-9].raw.zst logo.svg >$0"
    command = json.dumps(["sh", "-c", script, f"{tmp_path}/seen"])
    _add_to_keyring(tree, f'[[qualification.check]]\nname = "till"\ncommand = {command}\n')
    _ok("cut", "alpha")
    first = json.loads(_ok("qualify", "--newest", "--json").stdout)
    assert _statuses(first["checks"])["till"] == "not-applicable"
    _ok("promote", FIRST, "alpha", "beta")
    assert "nothing to do" in _ok("qualify", "--newest").stderr
    second = json.loads(_ok("cut", "alpha", "--json").stdout)["version"]
    shutil.rmtree(tree.root / "dist")
    _ok("qualify", second, "--only", "till")
    assert (tmp_path / "seen").read_text().startswith(f"disk {FIRST}disk {second}<")
    assert "3 of 3 checks to run" in _ok("promote", second, "beta").stderr


def _add_check(tree, name, script):
    command = json.dumps(["sh", "-c", script])
    _add_to_keyring(tree, f'[[qualification.check]]\nname = "{name}"\ncommand = {command}\n')


@pytest.mark.costly
def test_a_check_that_writes_to_the_release_misleads_no_other(tree):
    _add_check(tree, "write", "for file in {release}/*.efi; do echo scribble >>$file; done")
    _add_check(tree, "read", "grep scribble {release}/*.efi; [ $? = 1 ]")
    assert "the check write has changed" in _refused("cut", "beta")
    _ok("cut", "alpha")
    assert "later checks get new copies" in _ok("qualify", "--newest").stderr


@pytest.mark.costly
def test_a_changed_command_needs_a_new_pass_but_hides_no_failure(tree, tmp_path):
    def change(old, new):
        keyring = tmp_path / "keys/keyring.toml"
        keyring.write_text(keyring.read_text().replace(old, new))

    _add_check(tree, "till", "exit 0")
    _ok("cut", "alpha")
    _ok("qualify", FIRST)
    change("exit 0", "exit 1")
    assert "till: missing: its command has changed" in _refused("promote", FIRST, "alpha", "beta")
    _ok("rules", "--loosen", "--why", "Another till")
    _refused("qualify", FIRST)
    change("exit 1", "exit 0")
    _ok("rules", "--loosen", "--why", "The old till")
    assert "till: failed" in _refused("promote", FIRST, "alpha", "beta")
    _ok("qualify", FIRST, "--retry")
    assert "passed after a retry: till" in _ok("promote", FIRST, "alpha", "beta").stderr


@pytest.mark.costly
def test_an_empty_share_can_be_added(tree, tmp_path):
    _add_check(tree, "till", "exit 1")
    _ok("cut", "alpha")
    share = str(tmp_path / "share")
    done = _ok("qualify", FIRST, "--only", "till", "--shard", "2/2", "--output", share)
    assert "this share is empty" in done.stderr
    _ok("qualify", FIRST, "--add", share)


@pytest.fixture
def failed_share(tree, tmp_path):
    """The directory of a share whose check has printed markup and binary data, and failed."""
    _add_check(tree, "till", r"printf 'no <drawer>\001\377'; exit 1")
    _ok("cut", "alpha")
    share = tmp_path / "share"
    error = _refused("qualify", FIRST, "--only", "till", "--shard", "1/2", "--output", str(share))
    assert "--only till --shard 1/2 --output " in error
    return share


def _linked_files(output):
    return re.findall(r'href="checks/(.*?)"', (output / "report.html").read_text())


@pytest.mark.costly
def test_the_output_of_a_failed_check_is_escaped_in_junit_xml(failed_share):
    assert "no <drawer>" in ET.parse(failed_share / "junit.xml").findtext(".//failure")


@pytest.mark.costly
def test_symbolic_links_in_an_added_share_are_not_followed(tree, failed_share, tmp_path):
    (failed_share / "checks/till/1/key").symlink_to(tmp_path / "keys/private/beta-1.pem")
    (failed_share / "checks/till/2").symlink_to(tmp_path / "keys/private")
    assert "failed: till" in _refused("qualify", FIRST, "--add", str(failed_share))
    output = tree.root / f"dist/qualification/strake_{FIRST}"
    assert _linked_files(output) == ["till/1/failure.txt", "till/1/output.log"]


@pytest.mark.costly
def test_a_failure_that_is_added_repeatedly_is_reported_once(tree, failed_share):
    output = tree.root / f"dist/qualification/strake_{FIRST}"
    for added in (failed_share, failed_share, output, *(failed_share / "results").glob("*")):
        assert "failed: till" in _refused("qualify", FIRST, "--add", str(added))
    assert "no <drawer>" in ET.parse(output / "junit.xml").findtext(".//failure")
    assert _linked_files(output) == ["till/1/failure.txt", "till/1/output.log"]


@pytest.mark.costly
def test_a_failure_is_not_shown_with_the_output_of_a_host_that_passed(tree, tmp_path):
    _add_check(tree, "till", f"cat {tmp_path}/drawer")
    _ok("cut", "alpha")
    _ok("export", "oci", f"{tmp_path}/stick")
    only = ("qualify", FIRST, "--only", "till")
    _refused(*only)
    (tmp_path / "drawer").write_text("all is well")
    _ok(*only, "--repository", f"{tmp_path}/stick", "--output", f"{tmp_path}/other")
    _refused("qualify", FIRST, "--add", f"{tmp_path}/other")
    report = ET.parse(tree.root / f"dist/qualification/strake_{FIRST}/junit.xml")
    assert "No such file" in report.findtext(".//failure")


@pytest.mark.costly
def test_damage_to_the_results_hides_no_failure(tree, checks, tmp_path):
    _ok("cut", "alpha")
    copy = shutil.copytree(tmp_path / "repository", tmp_path / "copy")
    one, two, three = (str(tmp_path / name) for name in "123")
    checks.ends["boot"] = Verdict(Outcome.FAILED, "a hang")
    _refused("qualify", FIRST, "--only", "boot", "--output", one)
    (failure,) = (tmp_path / "repository/qualifications" / FIRST).glob("*.sigstore.json")
    _ok("qualify", FIRST, "--repository", str(copy), "--output", two)

    failure.with_name("index.json").write_text("")
    assert "failed: a hang" in _ok("qualify", FIRST, "--list").stdout
    assert "failed: boot" in _refused("qualify", FIRST, "--add", two, "--output", three)
    assert failure.name in failure.with_name("index.json").read_text()

    failure.unlink()
    assert f"{failure.name} is missing" in _ok("qualify", FIRST, "--list").stderr
    failure.write_text("")
    assert "a test result is damaged" in _refused("promote", FIRST, "alpha", "beta")
    _refused("qualify", FIRST, "--add", one)
    assert "boot: failed: a hang" in _refused("promote", FIRST, "alpha", "beta")

    failure.write_text("")
    done = _ok("promote", FIRST, "alpha", "beta", "--waive", "all", "--why", "urgent")
    assert f"not counted: {failure.name}" in done.stderr
    assert "WAIVED: damaged results (urgent)" in _ok("channels").stdout


@pytest.mark.costly
def test_a_full_disk_is_named(tree, monkeypatch, tmp_path):
    _ok("cut", "alpha")
    monkeypatch.setattr(runner, "execute", lambda *_: Path("/dev/full").write_text("x"))
    output = str(tmp_path / "out")
    assert f"the disk of {output} " in _refused("qualify", FIRST, "--output", output)


@pytest.mark.costly
def test_a_damaged_file_is_not_tested(tree, checks, tmp_path):
    _ok("cut", "alpha")
    next(tmp_path.glob(f"repository/targets/alpha/*/*_{FIRST}.root")).write_bytes(b"other")
    assert "truncated" in _refused("qualify", FIRST)
    assert checks.ran == []


@pytest.mark.costly
def test_the_source_under_test_is_the_releases_commit(tree, monkeypatch):
    tree.write("marker", "released")
    tree.git("add", "-A")
    tree.git("commit", "-qm", "Add a marker")
    _ok("cut", "alpha")
    tree.write("marker", "edited")
    assert "marker has uncommitted changes" in _refused("qualify", FIRST, "--only", "reproduce")
    tree.git("commit", "-qam", "Edit the marker")

    def read(job, setting, directory, tick):
        return Verdict(Outcome.PASSED, (setting.source() / "marker").read_text())

    monkeypatch.setattr(runner, "execute", read)
    assert "passed: released" in _ok("qualify", FIRST, "--only", "reproduce").stdout


@pytest.mark.costly
def test_a_direct_cut_qualifies_its_staged_files(tree, checks):
    checks.ends["update"] = Verdict(Outcome.FAILED, "exit status 1")
    assert "update: failed" in _refused("cut", "stable")
    assert_nothing_published(tree)
    done = json.loads(_ok("cut", "stable", "--json").stdout)
    assert checks.ran == ["keys", "boot", "update", "update"]
    assert done["checks"]["boot"] == "passed"
    assert done["qualification"] == _record("stable")
    assert _statuses(done["qualification"]["checks"])["update"] == "passed-after-retry"
    assert _ok("verify").stderr == ""


@pytest.mark.costly
def test_an_urgent_cut_needs_a_waiver_for_its_days(tree, checks, tmp_path):
    _add_to_keyring(tree, "[qualification.stable]\ndays = 7\n")
    assert "requires time in beta" in _refused("cut", "stable")
    assert "needs a reason" in _refused("cut", "stable", "--waive", "days", "--why", " ")
    assert tree.built == []
    _ok("cut", "stable", "--waive", "days", "--waive", "update", "--why", "Fixes <a> crash")
    assert checks.ran == ["keys", "boot"]
    for command in ("channels", "verify"):
        assert "WAIVED: update, days (Fixes <a> crash)" in _ok(command).stdout
    assert "Fixes &lt;a&gt; crash" in (tmp_path / "repository/index.html").read_text()


@pytest.mark.costly
def test_no_waiver_lets_a_test_key_through(tree):
    tree.overrides["uki-facts"] = {"test_key": True}
    _ok("cut", "alpha")
    refusal = _refused("promote", FIRST, "alpha", "beta", "--waive", "all", "--why", "Urgent")
    assert "publicly known test key" in refusal


@pytest.mark.costly
def test_an_older_keyring_warns_until_the_gate_is_on(ungated, tmp_path):
    _ok("cut", "alpha")
    assert "./strake keys gate" in _refused("qualify", FIRST)
    warning = _ok("promote", FIRST, "alpha", "beta").stderr
    assert "warning: nothing is qualified" in warning
    assert "./strake keys gate" in warning
    assert f"{FIRST} entered beta without qualification" in _ok("channels").stdout
    keys = tmp_path / "keys"
    before = {name: (keys / name).read_text() for name in ("keyring.toml", "1.root.json")}
    assert "keys sign --key targets-1" in _ok("keys", "gate", "--checks", "short").stdout
    assert "sign the draft" in _refused("promote", FIRST, "beta", "stable")
    assert "sign the draft" in _refused("qualify", FIRST)
    _ok("keys", "sign", "--all")
    assert (keys / "keyring.toml").read_text().startswith(before["keyring.toml"])
    assert (keys / "1.root.json").read_text() == before["1.root.json"]
    assert "passed: keys, boot, update" in _ok("promote", FIRST, "stable").stderr
    _ok("verify")


@pytest.mark.costly
def test_the_gate_can_be_turned_on_a_second_time(ungated, checks, tmp_path):
    keyring = tmp_path / "keys/keyring.toml"
    without_policy = keyring.read_text()
    assert "keys sign --key targets-1" in _ok("keys", "gate", "--checks", "short").stdout
    _ok("keys", "sign", "--all")
    keyring.write_text(without_policy)
    assert "keys rotate --retire qualifiers-1" in _refused("keys", "gate", "--checks", "short")
    _ok("keys", "rotate", "--retire", "qualifiers-1")
    assert "qualifiers-2" in keyring.read_text()
    _ok("keys", "sign", "--all")
    _ok("cut", "beta")


def test_a_new_brand_has_the_short_list_and_keeps_its_policy(ungated, monkeypatch):
    monkeypatch.delenv("STRAKE_KEYS")
    _ok("brand", "new", "acme")
    trust = ungated.root / "os/brands/acme/trust"
    assert load_keyring(trust).qualification.checks == "short"
    with (trust / "keyring.toml").open("a") as keyring:
        keyring.write("[qualification.stable]\ndays = 7\n")
    _ok("keys", "init", "--generate", "--brand", "acme")
    assert load_keyring(trust).qualification.rules("stable").days == 7
    assert load_keyring(trust).keys_for("qualifiers")[0].uri == "file:private/qualifiers-1.pem"


def test_the_work_tree_resumes_until_it_changes(tree, checks, tmp_path):
    _ok("qualify")
    _ok("qualify")
    assert checks.ran == ["keys", "boot", "update"]
    assert "affect 0 of 3 checks" in _ok("qualify", "--changed-since", "HEAD").stderr
    tree.write("services/update/new.py", "")
    _ok("qualify", "--changed-since", "HEAD")
    assert checks.ran[3:] == ["update"]
    assert not (tmp_path / "repository").exists()


def test_a_change_can_pass_without_the_released_samples(tree, checks, monkeypatch):
    monkeypatch.setattr(
        "release.workflows.qualify.needs.missing", {"released-samples": "it lacks them"}.get
    )
    tree.write("services/update/new.py", "")
    done = _ok("qualify", "--changed-since", "HEAD", "--only", "released", "--only", "update")
    assert "NOT CHECKED: released, because it lacks them" in done.stderr
    assert checks.ran == ["update"]


@pytest.mark.costly
def test_a_timer_qualifies_the_newest_release(tree, tmp_path):
    _ok("cut", "alpha")
    script = _ok("qualify", "--channel", "beta", "--shard", "1/2", "--daily", "systemd").stdout
    assert f"{tree.root}/strake qualify --newest --channel beta --brand strake --repos" in script
    assert "--shard 1/2\n" in script
    assert "enable --now qualify-strake-beta.timer" in script


@pytest.mark.costly
def test_a_timer_gets_the_variable_of_its_key(tree):
    _ok("cut", "alpha")
    job = _ok("qualify", "--daily", "github", "--key", "pkcs11:id=%02?pin-source=env:PIN").stdout
    assert "PIN: ${{ secrets.PIN }}" in job


@pytest.mark.costly
def test_bad_input_is_named(tree, checks):
    _ok("cut", "alpha")
    for words, message in {
        ("9.0.0",): "no channel contains 9.0.0",
        (FIRST, "--only", "bot"): "did you mean boot",
        (FIRST, "--shard", "3/2"): "such as 1/3",
        (FIRST, "--channel", "alpha"): "is not one of",
        (FIRST, "--changed-since", "HEAD"): "only for the work tree",
        ("--changed-since", "nowhere"): "no branch, tag or commit nowhere",
    }.items():
        assert message in _refused("qualify", *words)
    assert checks.ran == []
