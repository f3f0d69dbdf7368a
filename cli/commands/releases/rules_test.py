"""Histories of a team, through the real commands with fake builds."""

import datetime
import json
import re
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from release.repository import Store, settings
from release.repository.documents import with_offer
from release.repository.edit import Edit
from release.rules.result import Outcome
from release.testkit import channel_of
from release.workflows.hotfix.testkit import Vendor
from release.workflows.qualify.verdict import Verdict
from services.lib.trust import RollbackError
from services.update.install.choice import in_rollout

PAGE = Path(__file__).resolve().parents[3] / "docs/release/recovery.md"
KEYRING = "os/brands/strake/trust/keyring.toml"
SCRIPT = "os/brands/strake/till.sh"
TILL = '\n[[qualification.check]]\nname = "till"\ncommand = ["sh", "till.sh"]\n'
URGENT = "--waive all --why urgent"
SERVER = "web.example.org:srv/releases"


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    """A brand with a gate and its keys in git, and 324.0.0 in alpha and stable."""
    directory = tmp_path_factory.mktemp("team")
    with pytest.MonkeyPatch.context() as monkeypatch:
        vendor = Vendor.new(directory, monkeypatch)
        trust = vendor.tree.brand.directory / "trust"
        (trust / "private/secure-boot.pem").rename(directory / "keys/private/secure-boot.pem")
        shutil.rmtree(trust)
        (directory / "keys").rename(trust)
        (directory / "keys").symlink_to(trust.relative_to(directory))
        vendor.run("keys gate --checks short")
        vendor.run("keys sign --all")
        vendor.commit("Keep the keys in git", ".gitattributes", "secure-boot.json merge=union\n")
        assert "stable takes its rules from this checkout" in vendor.run("cut alpha")
        vendor.run(f"promote 324.0.0 alpha stable {URGENT}")
    return directory


@pytest.fixture
def failing():
    return set()


@pytest.fixture
def vendor(template, tmp_path, monkeypatch, failing):
    made = Vendor.in_directory(tmp_path, monkeypatch)
    for path in tmp_path.iterdir():
        shutil.rmtree(path)
    shutil.copytree(template, tmp_path, symlinks=True, dirs_exist_ok=True)
    monkeypatch.setattr(
        "release.workflows.qualify.runner.execute",
        lambda job, *_: Verdict(Outcome.FAILED if job.name in failing else Outcome.PASSED),
    )
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/ssh").write_text(f'#!/bin/sh\ncd "{tmp_path}" && exec sh -c "$2"\n')
    (tmp_path / "bin/ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:/usr/bin:/bin")
    return made


def add_rules(vendor, text):
    vendor.commit("Change the rules", KEYRING, (vendor.tree.root / KEYRING).read_text() + text)


def release(vendor, options=""):
    vendor.next_day()
    version = vendor.json("cut alpha")["version"]
    return vendor.json(f"promote {version} alpha stable {URGENT} {options}")


def machine_sees(vendor):
    """Read stable from the web server, as a machine that keeps its metadata."""
    served = vendor.tree.request(repository=vendor.tree.root.with_name("srv") / "releases")
    channel = channel_of(served.repository, "stable", vendor.now)
    return {str(offer.version): offer.rollout for offer in channel.offers}


def follow(vendor, heading):
    """Run the commands below a heading of the page. Those that it says stop must fail."""
    section = PAGE.read_text().partition(f"# {heading}\n")[2]
    for line in re.search(r"(?s)```sh\n(.*?)```", section)[1].splitlines():
        command = line.partition(" #")[0].replace(":/srv", ":srv")
        command = command.replace("~", str(vendor.tree.root.parent))
        if command.startswith("./strake "):
            (vendor.refused if "# stops" in line else vendor.run)(command.removeprefix("./strake "))
        else:
            done = subprocess.run(command, shell=True, cwd=vendor.tree.root)
            assert bool(done.returncode) == ("# stops" in line), line


def put_keys_offline(directory):
    (directory / "acme-offline").mkdir()
    for path in directory.glob("keys/private/[rt]*.pem"):
        path.rename(directory / "acme-offline" / path.name)


@pytest.mark.costly
def test_a_colleague_who_has_not_pulled(vendor, failing, tmp_path):
    git = vendor.tree.git
    git("branch", "stale")
    vendor.tree.write(SCRIPT, "exit 1\n")
    add_rules(vendor, TILL)
    failing.add("till")
    vendor.refused("qualify 324.0.0 --channel beta")
    git("switch", "-q", "stale")
    assert "till: failed" in vendor.refused("promote 324.0.0 alpha beta")
    assert "although its check till has failed" in vendor.refused("verify")
    vendor.run("rollout 324.0.0 stable 0")
    assert "till: failed" in vendor.refused("rollout 324.0.0 stable 50")
    git("switch", "-q", "main")
    assert "beta takes stricter rules" in vendor.run("refresh")
    git("switch", "-q", "stale")
    assert "published definition of till" in vendor.refused(
        "qualify 324.0.0 --channel beta --retry"
    )
    assert "is behind main" in vendor.refused("rules --loosen --why mine")

    git("switch", "-q", "main")
    failing.clear()
    vendor.tree.write(SCRIPT, "exit 0\n")
    assert "uncommitted" in vendor.refused("qualify 324.0.0 --channel beta --retry")
    git("commit", "-qam", "Repair the check")
    assert "another definition of the check till" in vendor.refused("rules --publish")
    vendor.run("rules --loosen --why repaired")
    assert "(repaired)" in vendor.run("rules beta")
    vendor.run("qualify 324.0.0 --channel beta --retry")
    assert "passed after a retry: till" in vendor.run("promote 324.0.0 alpha beta")
    failing.add("boot")
    assert "failed: boot" in vendor.refused("qualify 324.0.0 --only boot --again")
    (tmp_path / "huge").write_bytes(bytes(2 << 20))
    assert "at most 1 MiB" in vendor.refused(f"qualify 324.0.0 --add {tmp_path}/huge")


def test_a_clone_behind_its_origin_publishes_no_rules(vendor, tmp_path):
    git = vendor.tree.git
    add_rules(vendor, "\n[qualification.stable]\ndays = 9\n")
    vendor.commit("Go on", "later")
    git("clone", "-q", "--bare", ".", str(tmp_path / "origin"))
    git("remote", "add", "origin", str(tmp_path / "origin"))
    git("reset", "-q", "--hard", "HEAD~")
    assert "because it is behind origin/" in vendor.run("refresh")
    assert vendor.json("rules")["channels"]["stable"]["gate"]["days"] == 0


def test_time_without_a_valid_timestamp_and_old_passes_do_not_count(vendor):
    add_rules(vendor, f"{TILL}max_age_days = 1\n[qualification.beta]\ndays = 3\n")
    vendor.run("qualify 324.0.0 --channel beta")
    vendor.now += datetime.timedelta(days=10)
    vendor.run("refresh")
    refusal = vendor.refused("promote 324.0.0 alpha beta")
    assert "timestamp had expired" in refusal and "counts for 1 day" in refusal
    vendor.next_day()
    vendor.run("qualify 324.0.0 --channel beta")
    vendor.run("promote 324.0.0 alpha beta")


@pytest.mark.costly
def test_a_barrier_and_a_staged_rollout_outlast_a_hotfix(vendor, failing, tmp_path):
    release(vendor)
    release(vendor, "--rollout 10 --barrier 325.0.0")
    assert "machines on 324.0.0 have no path" in vendor.refused("withdraw 325.0.0 --why bad")
    vendor.run("hotfix stable")
    before = (tmp_path / "repository/metadata/timestamp.json").read_bytes()
    assert "324.0.0 → 325.0.0 → 326.2.0, for 10 %" in vendor.run("cut stable --dry-run")
    assert "STRANDED" in vendor.run("withdraw 325.0.0 --why bad --allow-stranding --dry-run")
    assert (tmp_path / "repository/metadata/timestamp.json").read_bytes() == before
    failing.add("boot")
    vendor.refused("cut stable")
    failing.clear()
    shutil.rmtree(vendor.tree.root / "dist")
    done = vendor.json("cut stable")
    assert (done["rollout"], done["barrier"]) == (10, "325.0.0")
    assert done["qualification"]["checks"][1]["status"] == "passed-after-retry"
    fix, base, *_ = channel_of(vendor.tree.request().repository, "stable", vendor.now).offers
    assert base.rollout == 0
    for machine in map(str, range(100)):
        assert in_rollout(machine, fix) == in_rollout(machine, replace(base, rollout=10))

    repository = vendor.tree.request().repository
    with repository.store.transaction() as transaction:
        edit = Edit(repository.store, repository.keys, transaction, vendor.now)
        forgetful = replace(edit.state.channel("stable").current, barrier=None)
        edit.set_releases("stable", with_offer(edit.releases("stable"), "stable", forgetful))
        edit.publish()
    assert "326.2.0 lacks the barrier 325.0.0" in vendor.refused("verify --newest")
    vendor.run(vendor.json("channels")["violations"][0]["command"].removeprefix("./strake "))
    assert vendor.json("channels")["violations"] == []


@pytest.mark.costly
def test_resuming_a_release_does_not_undo_a_hotfix(vendor):
    release(vendor, "--rollout 0")
    vendor.run("hotfix 324.0.0")
    vendor.commit("Fix a crash", "crash")
    vendor.run("cut stable")
    refusal = vendor.refused("rollout 325.0.0 stable 100")
    assert "is missing: Fix a crash" in refusal and "cherry picked from commit" in refusal
    vendor.tree.git("merge", "-q", "--no-edit", "-X", "theirs", "main")
    assert len(json.loads((vendor.tree.brand.directory / "keys/secure-boot.json").read_text())) == 6


@pytest.mark.costly
def test_a_lost_workstation(vendor, tmp_path):
    follow(vendor, "Back up and recover")
    release(vendor)
    vendor.run(f"repository copy {SERVER}")
    assert vendor.json(f"repository copy {SERVER}")["sent"] == 0
    assert not (tmp_path / "srv/releases/.packages").exists()
    assert next(tmp_path.glob("srv/releases/targets/stable/325.0.0/*.root")).stat().st_nlink > 1
    machine_sees(vendor)
    old = f"--repository {tmp_path}/srv/backup"
    assert "has a newer state" in vendor.refused(f"repository copy {SERVER} {old}")
    assert "is a copy" in vendor.refused(f"refresh {old}")
    for name in ("repository", "cache"):
        shutil.rmtree(tmp_path / name)
    assert "has been released before (v325.0.0)" in vendor.refused("cut alpha")
    vendor.run(f"cut alpha --new-repository --repository {tmp_path}/trial")
    trial = f"repository copy {SERVER} --repository {tmp_path}/trial"
    assert "has another repository" in vendor.refused(trial)
    follow(vendor, "A lost workstation")
    assert machine_sees(vendor) == {"325.0.0": 100, "324.0.0": 100}
    assert vendor.json("hotfix stable")["version"] == "325.0.0"
    assert (tmp_path / "repository/.packages").is_dir()


@pytest.mark.costly
def test_only_a_backup_is_left(vendor, tmp_path):
    put_keys_offline(tmp_path)
    release(vendor)
    follow(vendor, "Back up and recover")
    shutil.copytree(tmp_path / "repository", tmp_path / "yesterday")
    release(vendor)
    vendor.run("withdraw 325.0.0 --why bad")
    vendor.run(f"repository copy {SERVER}")
    machine_sees(vendor)
    for name in ("repository", "srv/releases"):
        shutil.rmtree(tmp_path / name)
        shutil.copytree(tmp_path / "yesterday", tmp_path / name)
    with pytest.raises(RollbackError):
        machine_sees(vendor)
    assert "is out of date" in vendor.refused("refresh")
    follow(vendor, "Only a backup is left")
    assert machine_sees(vendor) == {"324.0.0": 0}
    assert vendor.json("cut alpha")["version"] == "326.0.1"
    vendor.run("verify")


def test_a_stolen_key(vendor, tmp_path):
    put_keys_offline(tmp_path)
    vendor.run(f"repository copy {SERVER}")
    machine_sees(vendor)
    follow(vendor, "A stolen key")
    assert machine_sees(vendor) == {"324.0.0": 100}
    keyring = (vendor.tree.root / KEYRING).read_text()
    vendor.tree.write(KEYRING, keyring.replace("artifacts-2", "artifacts-1"))
    assert "--retire artifacts-2" in vendor.refused("keys rotate")
    vendor.run("keys rotate --revoke artifacts-2")
    vendor.run(f"keys sign --all --from {tmp_path}/acme-offline")
    assert "repository resign" in vendor.refused(f"promote 324.0.0 alpha beta {URGENT}")


@pytest.mark.costly
def test_merging_a_newer_strake(vendor, tmp_path):
    git, upstream = vendor.tree.git, tmp_path / "upstream"
    git("clone", "-q", ".", str(upstream))
    git("remote", "add", "upstream", str(upstream))
    file = upstream / "release/version.toml"
    file.write_text(file.read_text().replace("build = 324", "build = 999"))
    git("-C", str(upstream), "commit", "-qam", "Cut 999.0.0")
    vendor.next_day()
    vendor.run("cut alpha")
    follow(vendor, "Merge a newer Strake into a fork")
    assert vendor.held("alpha")[0] == "325.0.1"


@pytest.mark.costly
def test_a_release_whose_machines_cannot_choose_a_channel_is_marked(vendor, monkeypatch):
    monkeypatch.setattr(sys.modules["release.workflows.cut.cut"], "CHOOSES_CHANNEL", "unknown")
    vendor.run("cut alpha")
    assert "its images follow alpha" in vendor.run(f"promote 324.0.1 alpha stable {URGENT}")
    page = vendor.tree.root.with_name("repository") / "index.html"
    assert "follows alpha" in page.read_text()


@pytest.mark.costly
def test_a_release_whose_commands_know_no_rules_gets_no_hotfix(vendor):
    vendor.commit("Have the old commands", "release/cut/__init__.py")
    release(vendor)
    assert "cannot get a hotfix" in vendor.refused("hotfix stable")
    assert vendor.tree.git("branch", "--show-current").strip() == "main"


COPY = f"repository copy {SERVER}"


def wait(vendor, days):
    vendor.now += datetime.timedelta(days=days)


@pytest.fixture
def colleague(vendor, tmp_path):
    """The option for a second repository, which is what the web server has."""
    vendor.run("qualify 324.0.0 --channel beta")
    vendor.run(COPY)
    option = f"--repository {tmp_path}/colleague"
    vendor.run(f"repository restore --served {SERVER} {option}")
    return option


@pytest.mark.costly
def test_descent_is_known_after_garbage_collection(vendor, colleague, tmp_path):
    vendor.run(f"repository copy {tmp_path}/ancestor")
    vendor.run("rollout 324.0.0 stable 0")
    vendor.run(COPY)
    for words in ("rollout 324.0.0 stable 50", "rollout 324.0.0 stable 100", "refresh"):
        vendor.run(f"{words} {colleague}")
    wait(vendor, 15)
    vendor.run(f"refresh {colleague}")
    assert "another publisher" in vendor.refused(f"{COPY} {colleague}")
    vendor.run(f"repository copy {tmp_path}/ancestor {colleague}")


def test_no_number_of_restores_overtakes_the_web_server(vendor, tmp_path):
    vendor.run(f"repository copy {tmp_path}/old")
    vendor.run("rollout 324.0.0 stable 0")
    vendor.run(COPY)
    shutil.rmtree(tmp_path / "repository")
    vendor.run(f"repository restore --served {tmp_path}/old")
    vendor.refused("repository restore")
    vendor.run("keys rotate --replace online-1")
    vendor.run("keys sign --all")
    vendor.run("repository restore --no-pause")
    assert "does not replace it" in vendor.refused(COPY)


@pytest.mark.costly
def test_a_copy_hides_no_failure(vendor, colleague, failing, tmp_path):
    failing.add("boot")
    vendor.refused("qualify 324.0.0 --only boot --again")
    vendor.run(COPY)
    vendor.run(f"promote 324.0.0 alpha beta {colleague}")
    assert "has the result" in vendor.refused(f"{COPY} {colleague}")
    vendor.run(f"repository restore --served {SERVER} {colleague}")
    vendor.run(f"{COPY} {colleague}")
    vendor.refused(f"verify {tmp_path}/srv/releases")


def test_a_copy_leaves_the_owners_files_alone(vendor, tmp_path):
    vendor.run(COPY)
    owned = [tmp_path / "srv/releases" / name for name in ("index.html", "advisories/ACME-1.pdf")]
    for path in owned:
        path.parent.mkdir(exist_ok=True)
        path.write_text("mine")
    vendor.run(COPY)
    assert [path.read_text() for path in owned] == ["mine", "mine"]
    assert "is not empty" in vendor.refused(f"{COPY}/advisories")


def test_a_backup_repairs_itself(vendor, tmp_path):
    vendor.run(f"{COPY} --backup")
    patterns = ("targets/stable/*/*.root", ".packages/sha256/*/*")
    paths = [next((tmp_path / "srv/releases").glob(pattern)) for pattern in patterns]
    before = [path.read_bytes() for path in paths]
    for path in paths:
        path.write_bytes(bytes(path.stat().st_size))
    vendor.run(f"{COPY} --backup")
    assert [path.read_bytes() for path in paths] == before


@pytest.mark.costly
def test_a_failed_release_reaches_no_machine_by_a_detour(vendor, failing):
    release(vendor)
    release(vendor)
    failing.add("boot")
    vendor.refused("qualify 325.0.0 --channel stable")
    barrier = "rollout 326.0.0 stable 100 --barrier 325.0.0"
    assert "boot has failed" in vendor.refused(barrier)
    for words in ("withdraw 326.0.0 --why bad", "rollout 326.0.0 stable 0"):
        done = vendor.json(f"{words} --dry-run")
        assert "boot has failed" in done["notes"][0]
        assert not any(route["steps"] for route in done["effect"]["stable"])
    vendor.run("rollout 325.0.0 stable 100 --waive boot --why harmless")
    vendor.run(barrier)
    failing.add("update")
    vendor.refused("qualify 325.0.0 --only update --again")
    assert "325.0.0 is offered although its check update" in vendor.run("channels")


@pytest.mark.costly
def test_a_late_barrier_reaches_later_channels(vendor):
    release(vendor)
    release(vendor)
    assert "stable offers 326.0.0 without" in vendor.run(
        "rollout 326.0.0 alpha 100 --barrier 325.0.0"
    )
    assert "324.0.0 → 325.0.0 → 326.0.0" in vendor.run("rollout 326.0.0 stable 100 --dry-run")
    steps = release(vendor, "--barrier 326.0.0")["effect"]["stable"][0]["steps"]
    assert steps == ["325.0.0", "326.0.0", "327.0.0"]


def test_a_failure_outlives_its_key(vendor, failing):
    failing.add("boot")
    vendor.refused("qualify 324.0.0 --channel beta")
    failing.clear()
    vendor.run("keys rotate --replace qualifiers-1 --revoke qualifiers-1")
    vendor.run("keys sign --all")
    vendor.commit("Revoke a key", "note")
    assert "boot: failed" in vendor.refused("rollout 324.0.0 stable 100")
    vendor.run("qualify 324.0.0 --channel beta --retry")
    assert "passed after a retry: boot" in vendor.run("promote 324.0.0 alpha beta")


@pytest.mark.costly
def test_a_parked_release_needs_fresh_results(vendor):
    vendor.tree.write(SCRIPT, "exit 0\n")
    add_rules(vendor, f"{TILL}max_age_days = 1\n")
    vendor.run("qualify 324.0.0 --channel beta")
    vendor.run("promote 324.0.0 alpha beta --rollout 0")
    wait(vendor, 2)
    assert "till: missing" in vendor.refused("rollout 324.0.0 beta 10")
    vendor.run("qualify 324.0.0 --channel beta")
    vendor.run("rollout 324.0.0 beta 10")
    wait(vendor, 2)
    assert "counts for 1 day" in vendor.refused("rollout 324.0.0 beta 100")
    vendor.run("rollout 324.0.0 beta 5")
    vendor.run("rollout 324.0.0 beta 50 --waive till --why urgent")


@pytest.mark.costly
@pytest.mark.parametrize("ahead", [80, 120])
def test_days_count_again_after_a_wrong_clock(vendor, ahead):
    add_rules(vendor, "\n[qualification.beta]\ndays = 3\n")
    vendor.run("qualify 324.0.0 --channel beta")
    wait(vendor, ahead)
    vendor.run("refresh")
    wait(vendor, -ahead)
    vendor.run("refresh --trust-clock")
    for _ in range(3):
        vendor.refused("promote 324.0.0 alpha beta")
        wait(vendor, 1)
        vendor.run("refresh")
    vendor.run("promote 324.0.0 alpha beta")


@pytest.mark.costly
def test_a_hotfix_is_remembered_behind_a_rollout_and_after_a_withdrawal(vendor):
    release(vendor, "--rollout 50")
    vendor.run("hotfix 324.0.0")
    vendor.commit("Fix a crash", "crash")
    vendor.run("cut stable")
    vendor.tree.git("switch", "-q", "main")
    assert {lack["channel"] for lack in vendor.json("channels")["lacking"]} == {"alpha", "stable"}
    vendor.run("withdraw 324.2.0 --why slow")
    assert "withdrawn hotfix 324.2.0" in vendor.refused("rollout 325.0.0 stable 100")


def truncate(directory, pattern):
    """Empty a file. Return its relative path."""
    path = min(directory.glob(pattern))
    path.unlink()
    path.touch()
    return path.relative_to(directory)


def hotfix(vendor, channel, name):
    vendor.run(f"hotfix {channel}")
    commit = vendor.commit(f"Add {name}", name)
    vendor.run(f"cut {channel} {URGENT}")
    vendor.tree.git("switch", "-q", "main")
    return commit


@pytest.mark.costly
def test_damage_does_not_spread_or_stop_a_pause(vendor, tmp_path):
    own = tmp_path / "repository"
    for words in (
        "qualify 324.0.0",
        "keys rotate --replace online-1",
        "keys sign --all",
        "refresh",
    ):
        vendor.run(words)
    vendor.run(COPY)
    vendor.run("rollout 324.0.0 stable 0")
    for pattern in (
        "qualifications/*/*.sigstore.json",
        "metadata/2.root.json",
        "targets/*/*/*.root",
    ):
        truncate(own, pattern)
    next(own.glob("targets/stable/*/*.efi")).unlink()
    assert "4 damaged or missing files" in vendor.refused(COPY)
    assert machine_sees(vendor) == {"324.0.0": 0}
    vendor.run(f"repository restore --served {SERVER}")
    assert vendor.json(f"{COPY} --checksum")["sent"] == 0
    vendor.run("verify")


def test_a_restore_takes_good_files_from_each_copy_but_no_retention(vendor, tmp_path):
    vendor.run("repository configure --keep-releases 2")
    vendor.run(f"repository copy {tmp_path}/backup --backup")
    vendor.run(COPY)
    shutil.rmtree(tmp_path / "repository")
    name = truncate(tmp_path / "srv/releases", "targets/stable/*/*.root")
    restore = f"repository restore --served {SERVER}"
    assert str(name) in vendor.refused(restore)
    assert "--keep-releases 2" in vendor.run(f"{restore} --backup {tmp_path}/backup")
    assert settings.load(Store(tmp_path / "repository")).keep_releases is None
    vendor.run("verify")


@pytest.mark.costly
@pytest.mark.parametrize("is_same_host", [True, False])
def test_a_restore_remembers_lost_releases(vendor, tmp_path, is_same_host):
    put_keys_offline(tmp_path)
    vendor.next_day()
    vendor.run("cut alpha")
    follow(vendor, "Back up and recover")
    hotfix(vendor, "stable", "fix")
    vendor.run(f"promote 325.0.0 alpha beta {URGENT}")
    shutil.rmtree(tmp_path / "repository")
    if not is_same_host:
        shutil.rmtree(tmp_path / "cache")
    follow(vendor, "Only a backup is left")
    roles = vendor.tree.request().repository.state().snapshot.signed.meta
    assert ("beta-325.0.0.json" in roles) is is_same_host
    assert "stable-325.0.0.json" in roles
    assert "is missing: Add fix" in vendor.refused(f"promote 325.0.0 alpha stable {URGENT}")
    vendor.run(f"promote 325.0.0 alpha beta {URGENT}")
    vendor.run("verify")
    vendor.run("hotfix 324.2.0")
    assert vendor.json(f"cut stable {URGENT}")["version"] == "324.2.1"


def test_a_damaged_result_stops_a_wider_rollout(vendor, tmp_path):
    vendor.run("qualify 324.0.0 --channel beta")
    vendor.run("promote 324.0.0 alpha beta --rollout 10")
    truncate(tmp_path / "repository", "qualifications/*/*.sigstore.json")
    assert "may have been a failure" in vendor.refused("rollout 324.0.0 beta 100")
    vendor.run("withdraw 324.0.0 --channel alpha --why corrupts")
    assert "from alpha: corrupts" in vendor.refused("rollout 324.0.0 beta 100")
    assert "may have been a failure" in vendor.refused("verify --channel stable")
    vendor.run(f"rollout 324.0.0 beta 50 {URGENT}")
    vendor.run("rollout 324.0.0 beta 100")
    assert [found["channel"] for found in vendor.json("channels")["violations"]] == ["stable"]


@pytest.mark.costly
def test_another_hotfix_stands_in_for_a_barrier_only_on_request(vendor):
    vendor.run(f"promote 324.0.0 alpha beta {URGENT}")
    for commit in (hotfix(vendor, "beta", "migration"), hotfix(vendor, "stable", "fix")):
        vendor.tree.git("cherry-pick", "-x", commit)
    vendor.next_day()
    vendor.run("cut alpha")
    vendor.run(f"promote 325.0.0 alpha beta --barrier 324.1.0 {URGENT}")
    assert "barrier 324.1.0" in vendor.refused(f"promote 325.0.0 beta stable {URGENT}")
    vendor.run(f"promote 325.0.0 beta stable --barrier 324.2.0 {URGENT}")


def test_a_detached_hotfix_publishes_no_rules(vendor):
    vendor.run("hotfix stable")
    add_rules(vendor, "\n[qualification.stable]\ndays = 9\n")
    vendor.tree.git("switch", "-q", "--detach")
    assert "are not published" in vendor.run("refresh")


@pytest.mark.costly
def test_a_withdrawal_takes_no_fix_away(vendor):
    release(vendor, "--rollout 50")
    vendor.run("hotfix 324.0.0")
    vendor.has_openssl("3.5-2")
    vendor.run("cut stable")
    vendor.tree.git("switch", "-q", "main")
    release(vendor)
    done = vendor.json("withdraw 326.0.0 --why bad")
    assert "also pauses 325.0.0 in stable" in done["notes"][0]
    assert [route["steps"] for route in done["effect"]["stable"]] == [["324.2.0"], []]
    vendor.run("withdraw 324.2.0 --why slow")
    assert "openssl would go back" in vendor.refused("rollout 325.0.0 stable 50")
    vendor.run("rollout 325.0.0 stable 50 --waive package:*,commit:*,vulnerability:* --why slow")


@pytest.mark.costly
def test_a_pause_that_is_a_side_effect_exposes_no_failed_release(vendor, failing):
    release(vendor)
    release(vendor)
    release(vendor, "--barrier 325.0.0 --rollout 90")
    assert "its own barrier" in vendor.refused("rollout 327.0.0 stable 90 --barrier 327.0.0")
    failing.add("boot")
    vendor.refused("qualify 326.0.0 --channel stable")
    done = vendor.json("rollout 325.0.0 stable 0 --dry-run")
    assert not any(route["steps"] for route in done["effect"]["stable"])
    vendor.run("hotfix stable")
    assert "also pauses" not in vendor.run("cut stable --dry-run")
    assert "also pauses 326.0.0" in vendor.run(f"cut stable --rollout 5 {URGENT}")


@pytest.mark.costly
@pytest.mark.parametrize("cause", ["revoked key", "changed check"])
def test_a_failure_stands_again_when_its_retry_is_void(vendor, failing, cause):
    vendor.tree.write(SCRIPT, "exit 0\n")
    add_rules(vendor, TILL)
    failing.add("till")
    vendor.refused("qualify 324.0.0 --channel beta")
    failing.clear()
    vendor.run("qualify 324.0.0 --channel beta --retry")
    vendor.run("promote 324.0.0 alpha beta --rollout 10")
    vendor.run("rollout 324.0.0 beta 20")
    if cause == "revoked key":
        vendor.run("keys rotate --replace qualifiers-1 --revoke qualifiers-1")
        vendor.run("keys sign --all")
        assert "beta breaks a rule" in vendor.run("channels")
    else:
        vendor.commit("Check more", SCRIPT, "exit 1\n")
        vendor.run("rules --loosen --why more")
    assert "till: failed" in vendor.refused("rollout 324.0.0 beta 100")
    vendor.run(f"rollout 324.0.0 beta 50 {URGENT}")
    vendor.run("rollout 324.0.0 beta 100")


@pytest.mark.costly
def test_the_machines_of_a_withdrawn_release_keep_its_fixes(vendor):
    vendor.has_openssl("3.5-2")
    release(vendor)
    vendor.run("withdraw 325.0.0 --why slow")
    vendor.has_openssl("3.5-1")
    vendor.next_day()
    assert "openssl would go back" in vendor.refused("cut alpha")
    vendor.run("cut alpha --waive package:openssl --why slow")
    promoted = vendor.run(f"promote 326.0.0 alpha stable --rollout 10 {URGENT}")
    assert "takes away package:openssl from stable: slow" in promoted
    vendor.run("rollout 326.0.0 stable 100")


def test_an_emergency_needs_no_healthy_checkout(vendor, tmp_path):
    vendor.tree.git("branch", "stale")
    vendor.run("keys rotate --replace qualifiers-1")
    vendor.run("keys sign --all")
    vendor.commit("Replace a key", "note")
    vendor.run("refresh")
    vendor.run(COPY)
    machine_sees(vendor)
    truncate(tmp_path / "repository", "targets/stable/*/*.manifest.json")
    vendor.run("rollout 324.0.0 stable 5")
    vendor.tree.git("switch", "-q", "stale")
    vendor.run("rollout 324.0.0 stable 0")
    assert "git pull" in vendor.run("refresh")
    (vendor.tree.brand.directory / "brand.toml").write_text("<<<<<<< HEAD\n")
    vendor.run("withdraw 324.0.0 --why bad")
    vendor.tree.git("switch", "-qf", "main")
    vendor.run(COPY)
    assert machine_sees(vendor) == {}


def test_a_timer_publishes_nothing_during_a_restore(vendor):
    vendor.refused("repository restore")
    vendor.run("keys rotate --replace online-1")
    vendor.run("keys sign --all")
    for words in ("refresh", COPY):
        assert "is not finished" in vendor.refused(words)
    vendor.run("repository restore")
    vendor.run(COPY)
    assert machine_sees(vendor) == {"324.0.0": 0}


def test_no_archived_package_is_lost_silently(vendor, tmp_path):
    own = tmp_path / "repository"
    for name in (".packages", "targets/stable"):
        (own / name).symlink_to((own / name).rename(tmp_path / Path(name).name))
    (own / "mine").symlink_to(tmp_path / "bin")
    (own / "targets/loop").symlink_to(own)
    vendor.run(f"{COPY} --backup")
    assert not (tmp_path / "srv/releases/mine").exists()
    package = truncate(tmp_path / "srv/releases", ".packages/sha256/*/*")
    shutil.rmtree(own)
    assert str(package) in vendor.refused(f"repository restore --served {SERVER}")
    vendor.run("verify")


@pytest.mark.costly
def test_damaged_metadata_is_repaired_from_any_copy(vendor, tmp_path):
    own = tmp_path / "repository"
    served = tmp_path / "srv/releases"
    restore = f"repository restore --served {SERVER} --backup {tmp_path}/backup"
    vendor.run(f"repository copy {tmp_path}/backup --backup")
    vendor.run("qualify 324.0.0")
    vendor.run(COPY)
    index = truncate(own, "qualifications/*/index.json")
    assert str(index) in vendor.refused(COPY)
    truncate(own, "metadata/1.alpha.json")
    (own / "metadata/2.snapshot.json").unlink()
    vendor.run(restore)
    truncate(served, "metadata/2.snapshot.json")
    assert vendor.json(COPY)["sent"] == 1
    truncate(served, "metadata/2.snapshot.json")
    truncate(served, str(index))
    shutil.rmtree(own)
    assert "2.snapshot.json" in vendor.refused(f"repository restore --served {SERVER}")
    vendor.run(restore)
    assert len(json.loads((own / index).read_text())) == 3
    vendor.run(COPY)
    vendor.run(f"verify {served}")


@pytest.mark.costly
def test_withdrawing_a_damaged_release_frees_the_copy(vendor, tmp_path):
    vendor.run("cut alpha")
    truncate(tmp_path / "repository", "targets/alpha/324.0.1/*.root")
    assert "withdraw its release" in vendor.refused(COPY)
    vendor.run("withdraw 324.0.1 --why damaged")
    vendor.run(COPY)
    assert machine_sees(vendor) == {"324.0.0": 100}
