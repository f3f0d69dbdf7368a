"""A team's release routine, as random commands with fake builds.

The team has a web server that is sometimes down, and a timer that runs `refresh`. The timer has its
own copy of the key directory, with only the online key, and nobody ever updates that copy.

A *history* is one random sequence of the team's operations. The model keeps its own account of what
each release contains and of what each channel offers, and reads the web server's copy as a machine
does.

A package *goes back* if a release has an older version of it than the release before. That needs a
*decision* with a reason: a hold in holds.toml, which pins the package, or a waiver at the cut.

What never happens:

- A channel's notes or page omit a change since its previous release, or claim one that it lacks.
- A command succeeds, and machines do not see its effect.
- Machines meet an expiry before the one that `refresh` reports.
- A package goes back without a decision.

What does happen:

- No ordinary command is refused, and the timer's `refresh` succeeds.
- Once the web server is back, the next command catches up.
- One decision to go back holds in every channel, whose notes give its reason.
"""

import datetime
import html
import json
import math
import os
import random
import shutil
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from cli.testkit import call
from release.testkit import pinned_root
from release.workflows.hotfix.testkit import Vendor
from services.lib.trust import ExpiredError, Source, session
from services.lib.trust.layout import parse_time, release_role

_BRAND = "os/brands/strake"
_NOTES = f"{_BRAND}/release-notes"
_HOLDS = f"{_BRAND}/holds.toml"
_CHANNELS = ("alpha", "beta", "stable")
_MAX_IDLE = datetime.timedelta(days=59)
"""The manual says that a change keeps a channel valid for 60 days."""
_WEIGHTS = {
    "change": 3, "write_note": 2, "update_packages": 2, "revert": 1, "go_back": 1, "cut": 3,
    "promote": 6, "rollout": 3, "withdraw": 1, "hotfix": 1, "renew_keys": 1, "outage": 1, "wait": 5,
}  # fmt: skip
"""How often a history has each operation."""
_RULES = (
    "notes span several cuts", "a pause arrives", "a copy is behind", "a copy catches up",
    "a stale timer goes on", "a channel outlasts its first expiry", "a decision is not repeated",
)  # fmt: skip
"""The rare situations that `search` counts, to show that the histories have reached them.

The "copy" is the web server's. The timer is "stale" once the team has renewed its keys, because the
timer's key directory is then outdated.
"""


def search(directory: Path, seed: int, histories: int, deadline: float = math.inf) -> Counter[str]:
    """Run histories, and count each operation that took effect and each rule that applied.

    No history starts after `deadline`, which is a value of `time.monotonic`.
    """
    counts = Counter(dict.fromkeys((*_WEIGHTS, *_RULES), 0))
    for number in range(histories):
        if time.monotonic() > deadline:
            break
        place = directory / f"history-{number}"
        with pytest.MonkeyPatch.context() as monkeypatch:
            monkeypatch.setattr(os, "fsync", lambda _: None)
            dice = random.Random(f"{seed} {number}")
            team = _Team(Vendor.new(place, monkeypatch), dice, counts)
            steps = list(Counter(_WEIGHTS).elements())
            dice.shuffle(steps)
            for name in steps:
                try:
                    with suppress(_NoEffect):
                        getattr(team, name)()
                        counts[name] += 1
                except AssertionError as error:
                    error.add_note(f"seed {seed}, history {number}, during {name}")
                    raise
        counts["histories"] += 1
        shutil.rmtree(place)
    return counts


class _NoEffect(Exception):
    """An operation does not apply in the current state, such as a revert with nothing to revert."""


@dataclass(frozen=True)
class _Contents:
    """What a release has.

    Attributes:
        changes: the subjects of its commits, and the paragraphs of its notes.
        openssl: the Debian revision of that package. Each revision fixes one vulnerability.
        bash: a number that stands for a version of that package: 1 is 5.2, 2 is 5.3, and so on.
            When bash goes back, it is always to 5.2. A hold must name the version in the lock, and
            the test's lock has 5.2.
    """

    changes: frozenset[str] = frozenset()
    openssl: int = 1
    bash: int = 1

    @property
    def bash_version(self) -> str:
        return f"5.{self.bash + 1}"


class _Team:
    """The model. Each key of `_WEIGHTS` is a method, and `vendor` runs the real commands."""

    def __init__(self, vendor: Vendor, dice: random.Random, counts: Counter[str]) -> None:
        self.vendor = vendor
        self.dice = dice
        self.counts = counts
        self.place = vendor.tree.root.parent
        self.web = self.place / "web"
        self.root = pinned_root(vendor.tree.keys())
        self.started = self.keys_renewed = vendor.now
        # What a cut of the main branch would contain now.
        self.main = _Contents()
        self.releases: dict[str, _Contents] = {}
        self.offers: dict[str, dict[str, int]] = {name: {} for name in _CHANNELS}
        """The percentage of each version in a channel, oldest first."""
        self.newest = dict.fromkeys(_CHANNELS, "0.0.0")
        """The highest version that each channel has ever had."""
        self.changed = dict.fromkeys(_CHANNELS, vendor.now)
        """When each channel last got a release."""
        self.withdrawn: set[str] = set()
        self.revertible: dict[str, str] = {}
        """The commits that have not been reverted, by their subjects."""
        self.reverted: set[str] = set()
        self.reasons: dict[int, str] = {}
        """For each version of bash that the team has given up, the reason that it gave."""
        self.serial = 1
        self.is_down = False
        shutil.copytree(self.place / "keys", self.place / "timer")
        for key in (self.place / "timer/private").glob("*.pem"):
            if key.name != "online-1.pem":
                key.unlink()
        vendor.run(f"repository configure --served {self.web}")
        self._release_everywhere()

    def change(self) -> None:
        subject = f"{self.dice.choice(('Add', 'Fix'))} part {self._next()}"
        self.revertible[subject] = self.vendor.commit(subject, f"part{self.serial}")
        self.main = replace(self.main, changes=self.main.changes | {subject})

    def write_note(self) -> None:
        """Add a note. Those that a release has had are sometimes deleted first."""
        text = f"Open port {self._next()} first."
        is_released = self.main.changes == self.releases[self.newest["alpha"]].changes
        if is_released and self.dice.random() < 0.5:
            self.vendor.tree.git("rm", "-rq", "--ignore-unmatch", _NOTES)
        self.vendor.commit("Write a note", f"{_NOTES}/{self.serial}.md", f"{text}\n")
        self.main = replace(self.main, changes=self.main.changes | {text})

    def update_packages(self) -> None:
        self.main = replace(self.main, openssl=self.main.openssl + 1, bash=self._next())

    def revert(self) -> None:
        if not self.revertible:
            raise _NoEffect
        subject = self.dice.choice(sorted(self.revertible))
        self.vendor.tree.git("revert", "--no-edit", self.revertible.pop(subject))
        self.reverted.add(subject)
        changes = self.main.changes - {subject} | {f'Revert "{subject}"'}
        self.main = replace(self.main, changes=changes)

    def go_back(self) -> None:
        """Return to bash 5.2. The cut must be refused until a hold or a waiver gives the reason."""
        # Going back needs a current release in alpha that has a newer bash.
        if self.releases[self.newest["alpha"]].bash == 1 or self.newest["alpha"] in self.withdrawn:
            self.update_packages()
            self._release_everywhere()
        bad = self.releases[self.newest["alpha"]].bash
        self.main = replace(self.main, bash=1)
        reason = self.reasons[bad] = f"hangs-{bad}"
        self._build(self.main)
        self.vendor.next_day()
        refused = call("cut", "alpha")
        assert "bash" in str(refused.exception), "no package goes back without a decision"
        if self.dice.random() < 0.5:
            self.cut(f"--waive package:bash --why {reason}")
            return
        hold = f'package = "bash"\nversion = "5.2"\nreason = "{reason}"\nexpires = 2999-01-01\n'
        self.vendor.commit("Hold bash", _HOLDS, f"[[hold]]\n{hold}")
        self.cut()
        self.vendor.commit("End the hold", _HOLDS, "")

    def cut(self, options: str = "") -> None:
        self.vendor.next_day()
        self._build(self.main)
        # A version's first number counts days, and the first day of a history is number 324.
        version = f"{324 + (self.vendor.now - self.started).days}.0.0"
        self.releases[version] = self.main
        self._enter("alpha", version, f"cut alpha {options}", 100)

    def promote(self) -> None:
        channel = self.dice.choice(_CHANNELS[1:])
        source = self.dice.choice(_CHANNELS[: _CHANNELS.index(channel)])
        # If the chosen source has nothing newer, try alpha.
        if _version_numbers(self.newest[source]) <= _version_numbers(self.newest[channel]):
            source = "alpha"
        version = self.newest[source]
        is_newer = _version_numbers(version) > _version_numbers(self.newest[channel])
        if version in self.withdrawn or not is_newer:
            raise _NoEffect
        percent = self.dice.choice((100, 100, 10))
        self._enter(channel, version, f"promote {version} {source} {channel}", percent)

    def rollout(self) -> None:
        """Pause a channel's newest release, or resume it if it is paused."""
        channel = self.dice.choice(_CHANNELS[1:])
        version = self.newest[channel]
        if version in self.withdrawn:
            raise _NoEffect
        percent = 0 if self.offers[channel][version] else 100
        self.offers[channel][version] = percent
        self._publish(f"rollout {version} {channel} {percent}")
        self.counts["a pause arrives"] += percent == 0 and not self.is_down

    def withdraw(self) -> None:
        version = self.newest[self.dice.choice(_CHANNELS)]
        # A channel's oldest release is never withdrawn, so that no channel becomes empty.
        is_first = any(version == next(iter(offers)) for offers in self.offers.values())
        if version in self.withdrawn or is_first:
            raise _NoEffect
        self.withdrawn.add(version)
        for offers in self.offers.values():
            offers.pop(version, None)
        self._publish(f"withdraw {version} --why bad")

    def hotfix(self) -> None:
        """Fix stable's release, and bring the fix to alpha and beta."""
        base = self.newest["stable"]
        if self.offers["stable"].get(base) != 100:
            raise _NoEffect
        subject = f"Fix crash {self._next()}"
        self.vendor.run("hotfix stable")
        fix = self.vendor.commit(subject, f"crash{self.serial}")
        build, branch, patch = _version_numbers(base)
        # The middle number of a release that is cut for stable is 2. So the hotfix of 330.0.0 is
        # 330.2.0, and the hotfix of that is 330.2.1.
        version = f"{build}.2.{patch + 1 if branch else 0}"
        fixed = self.releases[base]
        self.releases[version] = replace(fixed, changes=fixed.changes | {subject})
        self._build(fixed)
        self._enter("stable", version, "cut stable", 100)
        self.vendor.tree.git("switch", "-q", "main")
        self.vendor.tree.git("cherry-pick", "-x", fix)
        self.main = replace(self.main, changes=self.main.changes | {subject})
        self.cut()
        version = self.newest["alpha"]
        self._enter("beta", version, f"promote {version} alpha beta", 100)

    def renew_keys(self) -> None:
        self.vendor.run("keys rotate --renew")
        self.vendor.run("keys sign --all")
        self._publish("refresh")
        self.keys_renewed = self.vendor.now

    def outage(self) -> None:
        """The web server is down for a few commands."""
        self.web.rename(self.place / "unmounted")
        self.is_down = True
        for name in self.dice.choices(("cut", "promote", "rollout", "withdraw"), k=2):
            with suppress(_NoEffect):
                getattr(self, name)()
        self._publish(f"refresh --keys {self.place}/timer")
        (self.place / "unmounted").rename(self.web)
        self.is_down = False
        self._run_timer()
        self.counts["a copy catches up"] += 1

    def wait(self) -> None:
        """Time passes. The team releases every two months or sooner, and renews its keys."""
        days = datetime.timedelta(days=self.dice.choice((1, 30, 55)))
        if self.vendor.now + days - self.keys_renewed > datetime.timedelta(days=300):
            self.renew_keys()
        if self.vendor.now + days - min(self.changed.values()) > _MAX_IDLE:
            self._release_everywhere()
        self.vendor.now += days
        self._run_timer()

    def _release_everywhere(self) -> None:
        self.cut()
        version = self.newest["alpha"]
        for channel in _CHANNELS[1:]:
            self._enter(channel, version, f"promote {version} alpha {channel}", 100)

    def _run_timer(self) -> None:
        done = call("refresh", "--keys", f"{self.place}/timer", "--json")
        assert done.exception is None, f"the timer keeps the repository valid: {done.exception}"
        self._check_offers()
        expires = parse_time(json.loads(done.stdout)["expires"])
        second = datetime.timedelta(seconds=1)
        assert self._is_valid(expires - second), "nothing expires before the reported time"
        assert not self._is_valid(expires + second), "the reported time is that of an expiry"
        self.counts["a stale timer goes on"] += self.keys_renewed > self.started
        age = self.vendor.now - self.keys_renewed
        self.counts["a channel outlasts its first expiry"] += age.days > 90

    def _enter(self, channel: str, version: str, command: str, percent: int) -> None:
        """Add a release to a channel, and check its notes."""
        offers = self.offers[channel]
        # The notes cover all changes since the newest release that every machine was offered. A
        # package goes back if it is older than in the channel's highest release so far.
        notes_start = next((old for old in reversed(offers) if offers[old] == 100), None)
        superseded = self.releases.get(self.newest[channel])
        offers[version] = percent
        self.newest[channel] = version
        self.changed[channel] = self.vendor.now
        self._publish(f"{command} --rollout {percent}")
        if notes_start is None or superseded is None:
            return  # The channel has no earlier release to compare with.
        served = self.place / "repository" if self.is_down else self.web
        log = self.vendor.json(f"log {channel} -n 1 --repository {served}")
        notes = log["channels"][channel]["releases"][0]["notes"]
        page = (served / f"releases/{channel}/{version}.html").read_text()
        self._check_notes(self.releases[notes_start], self.releases[version], notes, page)
        between = [
            other
            for other in self.releases
            if _version_numbers(notes_start) < _version_numbers(other) < _version_numbers(version)
        ]
        self.counts["notes span several cuts"] += bool(between)
        if self.releases[version].bash < superseded.bash:
            # The team decides only once, in alpha, which may have a newer bash than this channel.
            # If it gave up 5.9 there, that reason must also appear when beta goes back from 5.7.
            reasons = (why for bad, why in self.reasons.items() if bad >= superseded.bash)
            assert any(why in notes for why in reasons), "the notes give the reason for going back"
            self.counts["a decision is not repeated"] += channel != "alpha"

    def _check_notes(self, old: _Contents, new: _Contents, notes: str, page: str) -> None:
        lines = {line.removeprefix("- ") for line in notes.splitlines()}
        changes = new.changes - old.changes
        assert changes <= lines, f"the notes name every change: {changes - lines}"
        others = (self.main.changes | self.reverted) - changes
        assert not others & lines, f"the notes claim no other change: {others & lines}"
        expected = [_cve(revision) for revision in range(old.openssl + 1, new.openssl + 1)]
        if old.bash != new.bash:
            expected.append(f"bash {old.bash_version} -> {new.bash_version}")
        for text in expected:
            assert text in notes, f"the notes name every change: {text}"
        for text in (*changes, *expected):
            assert text in html.unescape(page), f"the page names every change: {text}"

    def _publish(self, command: str) -> None:
        """Run a command, and check its effect. The caller has already put that into `offers`."""
        done = call(*command.split())
        if self.is_down:
            assert f"{self.web} is behind" in str(done.exception), "a copy that is behind is named"
            self.counts["a copy is behind"] += 1
            return
        assert done.exception is None, f"ordinary work is not refused: {command}: {done.exception}"
        self._check_offers()

    def _check_offers(self) -> None:
        source = Source.at(str(self.web))
        with session(self.place / "machine", self.root, source, self.vendor.now) as opened:
            for name, offers in self.offers.items():
                seen = {str(offer.version): offer.rollout for offer in opened.channel(name).offers}
                assert seen == offers, f"machines see what a command has reported, in {name}"

    def _is_valid(self, moment: datetime.datetime) -> bool:
        """Return whether a new machine can read the metadata of every release."""
        cache = self.place / "new-machine"
        shutil.rmtree(cache, ignore_errors=True)
        try:
            with session(cache, self.root, Source.at(str(self.web)), moment) as opened:
                for name in _CHANNELS:
                    for offer in opened.channel(name).offers:
                        assert opened.role(release_role(name, offer.version))
        except ExpiredError:
            return False
        return True

    def _build(self, contents: _Contents) -> None:
        """Set the packages of the next builds."""
        fixes = [[f"3-{n}", [_cve(n)]] for n in range(contents.openssl, 1, -1)]
        packages = {
            "openssl": _package("openssl", f"3-{contents.openssl}", fixes),
            "bash": _package("bash", contents.bash_version, []),
        }
        self.vendor.tree.overrides["packages"] = {"packages": packages}

    def _next(self) -> int:
        self.serial += 1
        return self.serial


def _package(name: str, version: str, changes: object) -> dict[str, object]:
    return {"version": version, "source": name, "source_version": version, "changes": changes}


def _cve(revision: int) -> str:
    return f"CVE-2026-{1000 + revision}"


def _version_numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))
