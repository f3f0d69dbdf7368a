"""The release routine of a team with a web server and a timer, with fake builds."""

import datetime
import math
import os
import random
import shutil
import threading
import time
from collections import Counter
from itertools import pairwise

import pytest

from cli.progress import byte_bar
from cli.testkit import call
from release.repository import Repository
from release.testkit import channel_of
from release.workflows.hotfix.testkit import CVE, Vendor
from services.lib.trust import ExpiredError

pytestmark = pytest.mark.costly

NOTES = "os/brands/strake/release-notes/port.md"
LOCK = "os/packages/packages.lock"
PORT = "Open port 9100 first."
SECOND = datetime.timedelta(seconds=1)


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    directory = tmp_path_factory.mktemp("routine")
    with pytest.MonkeyPatch.context() as monkeypatch:
        vendor = Vendor.new(directory, monkeypatch)
        vendor.run("cut alpha")
        vendor.run("promote 324.0.0 alpha stable")
    return directory


@pytest.fixture
def vendor(template, tmp_path, monkeypatch):
    monkeypatch.setattr(byte_bar, "DISPLAY_DELAY_S", math.inf)  # A slow host would add lines.
    made = Vendor.in_directory(tmp_path, monkeypatch)
    for path in tmp_path.iterdir():
        shutil.rmtree(path)
    shutil.copytree(template, tmp_path, symlinks=True, dirs_exist_ok=True)
    return made


@pytest.fixture
def web(vendor, tmp_path):
    vendor.run(f"repository configure --served {tmp_path}/web")
    return tmp_path / "web"


def cut(vendor, options=""):
    vendor.next_day()
    return vendor.json(f"cut alpha {options}")["version"]


def notes(vendor, channel="stable"):
    return vendor.json(f"log {channel} -n 1")["channels"][channel]["releases"][0]["notes"]


def machines_see(vendor, directory, days=0):
    served = Repository(directory, vendor.tree.keys())
    channel = channel_of(served, "stable", vendor.now + datetime.timedelta(days=days))
    return {str(offer.version): offer.rollout for offer in channel.offers}


def test_stable_is_told_of_all_the_alphas_that_it_skips(vendor, tmp_path):
    vendor.has_openssl("3.5-2")
    vendor.commit("Remove the <floppy> driver", "driver")
    vendor.commit("Tell the customers", NOTES, f"\ufeff{PORT}\r\n")
    cut(vendor)
    vendor.commit("Cut the boot time in half", "boot")
    vendor.tree.git("rm", "-q", NOTES)
    vendor.tree.git("commit", "-q", "-m", "Tidy the notes")
    cut(vendor)
    vendor.commit("Correct a typo", "typo")
    version = cut(vendor)
    vendor.run(f"promote {version} alpha stable")
    assert notes(vendor) == (
        f"{PORT}\n\nChanges from 324.0.0 to 327.0.0.\n\n"
        f"## Fixed vulnerabilities\n\n- openssl: {CVE}\n\n"
        "## Changes\n\n- Correct a typo\n- Cut the boot time in half\n"
        "- Remove the \\<floppy\\> driver\n\n"
        "## Packages\n\n- libssl 3.5-1 -> 3.5-2"
    )
    assert "floppy" not in notes(vendor, "alpha") and PORT not in notes(vendor, "alpha")
    for page in ("index.html", f"releases/stable/{version}.html"):
        text = (tmp_path / "repository" / page).read_text()
        assert PORT in text and CVE in text and "Remove the &lt;floppy&gt; driver" in text
    manifests = {
        c["releases"][0]["manifest"]
        for c in vendor.json("channels")["channels"].values()
        if c["releases"]
    }
    assert len(manifests) == 1
    vendor.run("verify")


def test_a_note_can_be_corrected_after_it_is_published(vendor, web):
    vendor.commit("Tell the customers", NOTES, "Open port 9200 first.\n")
    version = cut(vendor)
    vendor.commit("Correct the port", NOTES, "Open port 9201 first.\n")
    vendor.run(f"promote {version} stable --rollout 10")
    assert notes(vendor).startswith("Open port 9201 first.\n\nChanges from")
    vendor.commit("Correct the port again", NOTES, "Open port 9202 first.\n")
    vendor.commit("Add an issue", NOTES.replace("port", f"{version}-issue"), "It may hang.\n")
    vendor.commit("Prepare the next release", NOTES.replace("port", "next"), "Next.\n")
    assert "are corrected" in vendor.run(f"rollout {version} stable 10")
    assert notes(vendor).startswith("Open port 9202 first.\n\nIt may hang.\n\nChanges from")
    assert "It may hang." in (web / f"releases/stable/{version}.html").read_text()
    assert "are corrected" not in vendor.run(f"rollout {version} stable 100")
    vendor.run(f"promote {cut(vendor)} stable")
    assert notes(vendor).startswith("Next.\n\nChanges from")
    vendor.run("verify")


def test_the_reason_of_a_withdrawal_can_be_corrected(vendor, web):
    version = cut(vendor)
    for reason in ("Corrupts-ext4", "Corrupts-XFS"):
        vendor.run(f"withdraw {version} --why {reason}")
    listed = vendor.run("channels")
    assert ("Corrupts-XFS" in listed, "ext4" in listed) == (True, False)


def test_the_single_file_of_notes_counts_until_it_is_migrated(vendor):
    single = "os/brands/strake/release-notes.md"
    vendor.commit("Tell the customers", single, "First.\n")
    assert "brand migrate-notes" in vendor.run("cut alpha")
    vendor.next_day()
    vendor.commit("Tell them more", single, "First.\n\nSecond.\n")
    vendor.run("brand migrate-notes strake")
    vendor.commit("Migrate", "file")
    vendor.run(f"promote {cut(vendor)} stable")
    assert notes(vendor, "alpha").startswith("Second.\n\nChanges from")
    assert notes(vendor).startswith("First.\n\nSecond.\n\nChanges from")


@pytest.mark.parametrize(
    ("message", "listed"),
    [
        ("Remove the rkt runtime", "Remove the rkt runtime"),
        ("Merge pull request #7 from acme/rkt\n\nRemove the rkt runtime", "Remove the rkt runtime"),
        ("Merge branch 'rkt'", "wip"),
    ],
)
def test_a_merge_is_listed_by_its_title(vendor, message, listed):
    vendor.tree.git("switch", "-q", "-c", "rkt")
    vendor.commit("wip", "rkt")
    vendor.tree.git("switch", "-q", "-")
    vendor.tree.git("merge", "-q", "--no-ff", "-m", message, "rkt")
    cut(vendor)
    assert f"## Changes\n\n- {listed}\n\n" in notes(vendor, "alpha")


def test_a_pause_passes_a_release_that_does_not_fit(vendor, web, tmp_path, monkeypatch):
    vendor.run(f"promote {cut(vendor)} stable")
    before = set(web.rglob("targets/**/*.*.*.*"))
    # This tar fails after it has unpacked a release, as on a disk that has become full.
    tar = tmp_path / "bin/tar"
    tar.parent.mkdir()
    script = f'{shutil.which("tar")} "$@"; ! ls targets/alpha/326.0.0/*.raw* 2>/dev/null'
    tar.write_text(f"#!/bin/sh\n{script}\n")
    tar.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tar.parent}:{os.environ['PATH']}")
    vendor.commit("Grow", "large")
    vendor.next_day()
    assert "is behind" in vendor.refused("cut alpha")
    assert {path for path in web.rglob("targets/**/*.*.*.*") if path.is_file()} <= before
    assert not list(web.glob(".incoming-*"))
    assert "cannot download alpha/326.0.0" in vendor.run("rollout 325.0.0 stable 0")
    assert machines_see(vendor, web)["325.0.0"] == 0
    assert "is behind" in vendor.refused("rollout 326.0.0 alpha 50")
    assert "cannot download" not in vendor.run("withdraw 326.0.0 --why large")
    vendor.run(f"verify {web}")


@pytest.mark.parametrize(
    "address", ["None", "deploy@web.example.org", "web.example.org/srv", "/a,/b", "web:~deploy/www"]
)
def test_a_mistyped_copy_is_refused(vendor, web, address):
    vendor.refused(f"repository configure --served={address}")
    vendor.run("rollout 324.0.0 stable 0")
    assert machines_see(vendor, web)["324.0.0"] == 0


def test_a_reason_keeps_its_characters_and_has_a_limit(vendor):
    version = cut(vendor)
    assert "may have 1000" in vendor.refused(f"withdraw {version} --why {'x' * 1001}")
    assert call("withdraw", version, "--why", "80\u202f443\u200c\n\x1b[32mok").exit_code == 0
    assert "80\u202f443\u200c ok" in vendor.run("channels")


def test_no_machine_misses_a_change(vendor):
    """The notes name all that lies between a machine's release and the one that it gets."""
    dice, counts = random.Random(3), Counter()
    changes = {"324.0.0": set()}
    for number in range(6):
        vendor.commit(f"Make change {number}", NOTES + str(number), f"Read note {number}.\n")
        vendor.commit(f"Make change {number}", f"file{number}")
        version = cut(vendor)
        vendor.tree.git("rm", "-q", NOTES + str(number))
        changes[version] = set(range(number + 1))
        if number != 1:
            vendor.run(f"promote {version} alpha stable --rollout {dice.choice((10, 100, 100))}")
            counts["promote"] += 1
        offered = vendor.held("stable")
        if len(offered) > 2 and dice.random() < 0.6:
            gone = dice.choice(offered[:-1])
            vendor.run(f"withdraw {gone} stable --why bad")
            counts["withdraw the newest" if gone == offered[0] else "withdraw another"] += 1
        log = vendor.json("log stable")["channels"]["stable"]["releases"]
        for entry, previous in pairwise(log):
            for change in changes[entry["version"]] - changes[previous["version"]]:
                assert f"Make change {change}" in entry["notes"]
                assert f"Read note {change}." in entry["notes"]
            assert "Sign the UKI" not in entry["notes"] and "- Cut" not in entry["notes"]
    assert len(counts) == 3, counts


def test_a_pause_reaches_the_web_server_or_fails(vendor, web, tmp_path):
    vendor.run(f"promote {cut(vendor)} alpha stable")
    assert machines_see(vendor, web)["325.0.0"] == 100
    web.rename(tmp_path / "unmounted")
    paused = call("rollout", "325.0.0", "stable", "0")
    assert f"{web} is behind" in paused.exception.message
    assert "no update" not in paused.output
    listed = vendor.json("channels")
    assert listed["channels"]["stable"]["releases"][0]["rollout"] == 0
    assert listed["behind"] == [str(web)]
    assert "is behind" in vendor.refused("refresh")
    (tmp_path / "unmounted").rename(web)
    vendor.run("repository copy")
    assert machines_see(vendor, web)["325.0.0"] == 0
    assert "never be promoted again" in vendor.run("withdraw 325.0.0 stable --why bad")
    assert "325.0.0" not in machines_see(vendor, web)
    assert vendor.json("channels")["behind"] == []


def test_only_the_user_adds_a_served_copy(vendor, tmp_path):
    web = tmp_path / "web"
    assert "configure --served" in vendor.run(f"repository copy {web}")
    assert "no copy was updated" in vendor.run("rollout 324.0.0 stable 50")
    assert machines_see(vendor, web) == {"324.0.0": 100}
    assert "not empty" in vendor.refused(f"repository configure --served {tmp_path}/tree")
    assert vendor.json("repository configure")["served"] == []
    vendor.run(f"repository configure --served {web}")
    mistyped = call("repository", "configure", "--served", f"{tmp_path}/tree")
    assert mistyped.exception and "no more changes" not in mistyped.output
    vendor.run(f"repository copy {tmp_path}/backup --backup")

    shutil.copytree(tmp_path / "repository", tmp_path / "trial")
    trial = f"--repository {tmp_path}/trial"
    assert f"nothing was sent to {web}" in vendor.refused(f"rollout 324.0.0 stable 0 {trial}")
    vendor.run(f"repository configure --served none {trial}")
    assert "no copy was updated" not in vendor.run(f"rollout 324.0.0 stable 0 {trial}")
    assert machines_see(vendor, web) == {"324.0.0": 50}

    shutil.move(tmp_path / "repository/.served.json", web)
    shutil.rmtree(tmp_path / "repository")
    restored = vendor.run(f"repository restore --served {web} --backup {tmp_path}/backup")
    assert f"configure --served {web}" in restored
    assert vendor.json("repository configure")["served"] == []


def test_a_copy_can_be_named_before_the_first_cut(vendor, tmp_path):
    new = f"--repository {tmp_path}/new"
    vendor.run(f"repository configure --served {tmp_path}/web {new}")
    vendor.run(f"cut stable --new-repository {new}")
    assert machines_see(vendor, tmp_path / "web") == {"324.2.0": 100}


def test_a_timer_that_nobody_pulls_outlasts_a_renewal(vendor, web, tmp_path):
    timer = shutil.copytree(tmp_path / "keys", tmp_path / "timer")
    stale = shutil.copytree(tmp_path / "keys", tmp_path / "stale")
    for key in (timer / "private").glob("*.pem"):
        if key.name != "online-1.pem":
            key.unlink()
    version = cut(vendor)
    vendor.now += datetime.timedelta(days=340)
    vendor.run("keys rotate --renew --replace root-1 --replace targets-1")
    vendor.run("keys sign --all")
    vendor.run("refresh")
    vendor.now += datetime.timedelta(days=30)  # The first root has expired.
    assert "git pull" in vendor.run(f"refresh --keys {timer}")
    assert machines_see(vendor, web, days=1)
    vendor.run(f"promote {version} alpha stable --keys {stale}")
    assert version in machines_see(vendor, web)
    assert "is out of date" in vendor.refused(f"cut alpha --keys {stale}")


@pytest.mark.parametrize(
    ("days", "age", "first", "left"),
    [
        ("timestamp = 21", 0, "the timestamp", 21),
        ("timestamp = 21\nsnapshot = 10", 8, "the snapshot", 10),
        ("timestamp = 40", 55, "the timestamp", 40),
        ("timestamp = 21", 350, "the targets metadata", 15),
    ],
)
def test_refresh_reports_the_earliest_expiry(vendor, web, tmp_path, days, age, first, left):
    with (tmp_path / "keys/keyring.toml").open("a") as keyring:
        keyring.write(f"\n[days]\n{days}\n")
    vendor.now += datetime.timedelta(days=age)
    assert f"{first} expires in {left} days" in vendor.run("refresh")
    assert machines_see(vendor, web, days=left - 0.01)
    with pytest.raises(ExpiredError):
        machines_see(vendor, web, days=left + 0.01)


def test_a_channel_with_releases_outlasts_a_timer_without_its_key(vendor, web, tmp_path):
    timer = shutil.copytree(tmp_path / "keys", tmp_path / "timer")
    for channel in ("alpha", "beta", "stable"):
        (timer / f"private/{channel}-1.pem").unlink()
    vendor.now += datetime.timedelta(days=50)
    vendor.run(f"promote {cut(vendor)} alpha stable")
    vendor.now += datetime.timedelta(days=30)
    (warning,) = vendor.json(f"refresh --keys {timer}")["warnings"]
    assert warning.startswith("beta expires in 9 days; on a host with the channel's key, run: ")
    assert "signed beta, snapshot, timestamp;" in vendor.run("refresh --channel beta")


def test_a_pause_waits_for_another_publisher(vendor, web, monkeypatch):
    repository = vendor.tree.request().repository
    holding, waiting = threading.Event(), threading.Event()
    monkeypatch.setattr("cli.options.release_options.log", lambda _: waiting.set())

    def timer():
        with repository.store.transaction() as transaction:
            holding.set()
            waiting.wait(60)
            repository.publish(repository.edit(transaction, vendor.now + SECOND))
            time.sleep(1)

    thread = threading.Thread(target=timer)
    thread.start()
    assert holding.wait(60)
    vendor.run("rollout 324.0.0 stable 0")
    thread.join()
    assert waiting.is_set()
    assert machines_see(vendor, web, days=1) == {"324.0.0": 0}


def test_a_reverted_fix_is_not_announced(vendor):
    vendor.commit("Fix the login", "login")
    cut(vendor)
    vendor.tree.git("revert", "--no-edit", "HEAD~2")
    vendor.run(f"promote {cut(vendor)} alpha stable")
    assert "## Fixes" not in notes(vendor) and '- Revert "Fix the login"' in notes(vendor)


def test_a_clone_that_has_not_fetched_claims_no_loss(vendor):
    git = vendor.tree.git
    before = git("rev-parse", "HEAD")
    vendor.run("promote 324.0.0 alpha beta")
    git("tag", "-d", f"v{cut(vendor)}")
    git("reset", "-q", "--hard", before)
    git("reflog", "expire", "--expire=now", "--all")
    git("prune")
    listed = vendor.run("channels")
    assert "lacks what" not in listed and listed.count("cannot be compared") == 1


def test_the_hotfix_of_a_staged_release_has_a_short_output(vendor, web, tmp_path):
    vendor.run(f"promote {cut(vendor)} alpha stable")
    vendor.run(f"promote {cut(vendor)} alpha stable --rollout 50")
    vendor.run("keys gate --checks short")
    vendor.run("keys sign --all")
    vendor.run("refresh")
    vendor.tree.git("clone", "-q", "--bare", ".", str(tmp_path / "origin"))
    vendor.tree.git("remote", "add", "origin", str(tmp_path / "origin"))
    vendor.run("hotfix stable")
    output = vendor.run("cut stable")
    assert output.count("generate the deltas") == 1 and "326.2.0: no update" not in output
    assert "takes over" in output and len(output.splitlines()) <= 20, output


def test_a_side_branch_is_named(vendor, monkeypatch):
    assert "warning: this cuts" not in vendor.run("cut alpha --dry-run")
    vendor.tree.git("switch", "-q", "--detach")
    assert "warning: this cuts" not in vendor.run("cut alpha --dry-run")
    vendor.commit("WIP: debug shell", "shell")
    assert "not on the main branch" in vendor.run("cut alpha --dry-run")
    vendor.tree.git("switch", "-qc", "debug")
    with monkeypatch.context() as patch:
        patch.setattr("cli.commands.releases.cut._is_terminal", lambda: True)
        patch.setattr("click.confirm", lambda *_, **__: False)
        assert "nothing was cut" in vendor.refused("cut stable")
    assert vendor.run("cut stable").count("warning: this cuts the branch debug") == 1

    wip = vendor.tree.git("log", "--format=%h", "--grep=WIP")
    vendor.run("withdraw 324.2.0 --why debug")
    vendor.tree.git("switch", "-q", "main")
    vendor.run("hotfix stable")
    assert f"--waive commit:{wip}" in vendor.refused("cut stable")
    assert "warning: this cuts" not in vendor.run(f"cut stable --waive commit:{wip} --why accident")


def test_a_hold_is_the_reason_for_its_own_package(vendor):
    def has(**versions):
        packages = {
            name: {"version": version, "source": name, "source_version": version, "changes": []}
            for name, version in versions.items()
        }
        vendor.tree.overrides["packages"] = {"packages": packages}

    has(bash="5.3", curl="2")
    vendor.run(f"promote {cut(vendor)} alpha stable")
    hold = (
        '[[hold]]\npackage = "bash"\nversion = "5.2"\nreason = "5.3 hangs"\nexpires = 2999-01-01\n'
    )
    vendor.commit("Hold bash", "os/brands/strake/holds.toml", hold)
    has(bash="5.2", curl="1")
    refusal = vendor.refused("cut alpha")
    assert "--waive package:curl --why" in refusal and "bash" not in refusal
    assert "needs a reason" in vendor.refused("cut alpha --waive package:curl")
    assert "KIND:NAME" in vendor.refused("cut alpha --waive pkg:curl --why crashes")
    cut(vendor, "--waive package:curl --why crashes")
    assert "note: 327.0.0 takes away package:curl from stable: crashes" in vendor.run(
        f"promote {cut(vendor)} alpha stable"
    )
    assert "- bash 5.3 -> 5.2: 5.3 hangs\n- curl 2 -> 1: crashes" in notes(vendor)
    assert "takes away package:bash (5.3 -> 5.2) (5.3 hangs)" in vendor.run("rules stable")


def test_an_ordinary_month(vendor, web, tmp_path):
    """With `audit`, `bump` and `sources`, which need Debian's servers, it has ten commands."""
    vendor.run("keys gate --checks short")
    vendor.run("keys sign --all")
    vendor.tree.git("init", "-q", "--bare", str(tmp_path / "origin"))
    vendor.tree.git("remote", "add", "origin", str(tmp_path / "origin"))
    vendor.tree.git("push", "-q", "origin", "main")
    vendor.next_day()
    month = [
        "cut alpha --push",
        f"repository copy {tmp_path}/backup --backup",
        "qualify 325.0.0 beta",
        "promote 325.0.0 alpha beta",
        "qualify 325.0.0 stable",
        "promote 325.0.0 beta stable --rollout 10",
        "rollout 325.0.0 stable 100",
    ]
    for command in month:
        output = vendor.run(command)
        assert "warning" not in output and len(output.splitlines()) <= 20, output
        assert vendor.json("channels")["behind"] == []
    assert machines_see(vendor, web) == {"325.0.0": 100, "324.0.0": 100}
    vendor.run(f"verify {web}")
    vendor.run("hotfix stable")
    lines = vendor.run("cut stable").splitlines()
    assert len(lines) <= 20 and lines[-2] == "machines on stable:", lines
    verbose = vendor.run("cut stable --verbose")
    assert "checks passed" in verbose and "strake_325.2.1.md" in verbose
