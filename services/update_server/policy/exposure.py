"""Which machines have a vulnerability, and what keeps the fix from them.

A machine counts as free of a vulnerability only if the advisories say so. The server knows its
version and usually its flavor, but not its extensions.

An *assessment* is the advisory for one variant of a release. It *lists* the vulnerabilities that
apply, and *mentions* those as well as the ones that were examined and do not apply. A listed entry
names the `parts` that have the vulnerability: extensions, or the `IMAGE` that every machine has.
Throughout, `name` is a vulnerability's ID, such as CVE-2026-12345.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import NamedTuple

from services.lib.release import flavors
from services.lib.trust.vulnerabilities import IMAGE, Assessment, Vulnerability
from services.update_server.model import BUSY, FAILURES, Reason, State, version_key
from services.update_server.model.advisories import Advisories
from services.update_server.policy.catalog import Catalog, is_newer


class Exposure(enum.StrEnum):
    """Whether a machine has a vulnerability."""

    AFFECTED = "affected"
    POSSIBLE = "possible"
    """It depends on the machine's extensions, or on a flavor that it does not report."""
    UNKNOWN = "unknown"
    """Its release has no advisories, or none that would have shown the vulnerability."""
    FREE = "free"


class Build(NamedTuple):
    """What a machine runs. `flavor` names its variant, and is empty if it does not report one."""

    version: str
    flavor: str = ""
    restored: bool = False
    """Whether only a restored backup says so."""


class UpdateStatus(NamedTuple):
    """The state of a machine's update. `text` is the sentence about its last check or failure."""

    state: State
    reason: str = ""
    target: str = ""
    text: str = ""


class Delay(NamedTuple):
    """Why a machine lacks a fix. `fixed_in` is the first release with it that it could get."""

    code: str
    text: str
    fixed_in: str | None


def assessments(advisories: Advisories, builds: Iterable[Build]) -> list[Assessment]:
    """Return the readable assessments of some builds."""
    return [
        assessment
        for build in builds
        for assessment in advisories.of(build.version, build.flavor).values()
        if assessment
    ]


def of_listed(advisories: Advisories, build: Build, name: str) -> tuple[Exposure, str] | None:
    """Return the exposure and its condition if a build's assessments list a vulnerability."""
    by_flavor = advisories.of(build.version, build.flavor)
    listing = {
        flavor: assessment.by_id[name]
        for flavor, assessment in by_flavor.items()
        if assessment and name in assessment.by_id
    }
    if not listing:
        return None
    parts = {part for entries in listing.values() for entry in entries for part in entry.parts}
    if IMAGE not in parts:
        return Exposure.POSSIBLE, f"only if it uses {' or '.join(sorted(parts))}"
    affected_flavors = [
        flavor
        for flavor, entries in listing.items()
        if any(IMAGE in entry.parts for entry in entries)
    ]
    if len(affected_flavors) < len(by_flavor):
        return (
            Exposure.POSSIBLE,
            f"only if it runs the {' or '.join(map(flavors.label, affected_flavors))} flavor",
        )
    return Exposure.AFFECTED, ""


class Question:
    """The answers about one vulnerability, for machines that run `builds`.

    Attributes:
        known_at: the date of the oldest assessment read that mentions the vulnerability, or None.
        entries: its entries in the newest assessment read that lists it.
    """

    def __init__(
        self, advisories: Advisories, catalog: Catalog, name: str, builds: Iterable[Build]
    ) -> None:
        self._advisories = advisories
        self._catalog = catalog
        self._name = name
        heads = (Build(catalog.head(channel) or "") for channel in catalog.channels)
        # The lists of all releases are parsed only if those in use do not mention the name.
        read = assessments(advisories, {*builds, *heads})
        if not any(assessment.mentions(name) for assessment in read):
            all_builds = (
                Build(version, flavor)
                for version, lists in advisories.lists.items()
                for flavor in lists
            )
            read = assessments(advisories, all_builds)
        dates = (assessment.as_of for assessment in read if assessment.mentions(name))
        self.known_at = min(dates, default=None)
        newest_first = sorted(read, key=lambda assessment: assessment.as_of, reverse=True)
        self.entries: tuple[Vulnerability, ...] = next(
            (assessment.by_id[name] for assessment in newest_first if name in assessment.by_id), ()
        )
        self._exposures: dict[Build, tuple[Exposure, str]] = {}
        self._fixes: dict[tuple[Build, str], str | None] = {}

    def exposure(self, build: Build) -> tuple[Exposure, str]:
        """Return a build's exposure, and a phrase that qualifies it."""
        if build not in self._exposures:
            listed = of_listed(self._advisories, build, self._name)
            self._exposures[build] = listed or self._of_unlisted(build)
        return self._exposures[build]

    def _of_unlisted(self, build: Build) -> tuple[Exposure, str]:
        """Return `FREE` or `UNKNOWN` for a build whose assessments do not list the vulnerability.

        An assessment that does not mention it shows that the build is free only if it has no gaps,
        and is not older than `known_at`.
        """
        if build.restored:
            return Exposure.UNKNOWN, "it has not been heard from since a backup was restored"
        if not build.version:
            return Exposure.UNKNOWN, "its version is not known for certain"
        of_build = self._advisories.of(build.version, build.flavor).values()
        if not of_build or not all(of_build):
            return Exposure.UNKNOWN, "its release has no advisories"
        for assessment in of_build:
            if assessment and assessment.gaps and not assessment.mentions(self._name):
                return Exposure.UNKNOWN, f"its release was not fully audited: {assessment.gaps[0]}"
        if self.known_at and all(
            assessment and assessment.is_free_of(self._name, self.known_at)
            for assessment in of_build
        ):
            return Exposure.FREE, ""
        return Exposure.UNKNOWN, "the advisories of its release are older than the vulnerability"

    def fixed_in(self, build: Build, source: str) -> str | None:
        """Return the first later release in a channel of the repository that is free of it."""
        if (build, source) not in self._fixes:
            later = [
                version
                for version in self._advisories.lists
                if is_newer(version, build.version) and not self._catalog.refusal(source, version)
            ]
            free = (v for v in sorted(later, key=version_key) if self._is_free(v, build))
            self._fixes[build, source] = next(free, None)
        return self._fixes[build, source]

    def delay(
        self, build: Build, channel: str, progress: UpdateStatus, offered: str | None = None
    ) -> Delay:
        """Return why a machine has not got the fix.

        Its group follows `channel`, and has a rollout of the version `offered`.
        """
        if progress.reason == Reason.UNKNOWN_GROUP:
            return Delay(progress.reason, f"it gets no updates: {progress.text}", None)
        source = self._catalog.source(channel)
        head = self._catalog.head(channel) or ""
        fix = self.fixed_in(build, source)
        if progress.state is State.GONE:
            return Delay(State.GONE, "it is gone, and ran this version when it was last seen", fix)
        if build.restored and self._is_free(build.version, build):
            return Delay("next-check", "it had the fix when the backup was made", None)
        if fix is None:
            return Delay("no-fix", f"no later release in {source} is known to have the fix", None)
        if delay := self._delay_by_update(build, progress, fix):
            return delay
        if self._catalog.channels.get(channel) and is_newer(fix, head or None):
            text = f"the channel {channel} is held at {head}, which does not have the fix"
            return Delay("channel", text, fix)
        if offered and (delay := self._delay_by_rollout(build, progress, offered, fix)):
            return delay
        if progress.reason in ("", Reason.UP_TO_DATE):
            return Delay("next-check", f"it has not asked for an update since {fix} arrived", fix)
        return Delay(progress.reason, progress.text, fix)

    def _delay_by_update(self, build: Build, progress: UpdateStatus, fix: str) -> Delay | None:
        """Return the delay of a machine whose update has failed or is under way."""
        state = progress.state
        target = progress.target
        if state in FAILURES:
            cause = f": {progress.text}" if progress.text else ""
            return Delay(state, f"its update to {target} ended as {state}{cause}", fix)
        if state in BUSY and not progress.reason:
            lacks = "" if self._is_free(target, build) else ", which does not have the fix yet"
            return Delay("updating", f"it is updating to {target}{lacks}", fix)
        return None

    def _delay_by_rollout(
        self, build: Build, progress: UpdateStatus, offered: str, fix: str
    ) -> Delay | None:
        """Return the delay if the version that the group rolls out may lack the fix."""
        if is_newer(fix, offered):
            text = f"the group's rollout is of {offered}, which does not have the fix"
            is_capped = progress.reason == Reason.MAX_VERSION
            return Delay(Reason.MAX_VERSION if is_capped else Reason.NO_ROLLOUT, text, fix)
        if progress.reason != Reason.ARCHITECTURE and not self._is_free(offered, build):
            has = "has lost" if self.is_listed(offered, build) else "is not known to have"
            return Delay("fix-lost", f"it would get {offered}, which {has} the fix of {fix}", fix)
        return None

    def is_listed(self, version: str, like: Build) -> bool:
        """Return whether a version has, or may have, the vulnerability on a build's variant."""
        answer, _ = self.exposure(Build(version, like.flavor))
        return answer in (Exposure.AFFECTED, Exposure.POSSIBLE)

    def _is_free(self, version: str, like: Build) -> bool:
        answer, _ = self.exposure(Build(version, like.flavor))
        return answer is Exposure.FREE
