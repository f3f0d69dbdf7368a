"""Decide whether a release may enter a channel of a repository, and say what is missing."""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from release.assurance.qualification import decision
from release.assurance.qualification.decision import Requirement, Waiver
from release.assurance.qualification.evidence import RESULTS, Evidence, qualifiers, weigh
from release.assurance.qualification.record import Finding, Record, Status
from release.assurance.rebuilds import Store as Reproductions
from release.canonical import Json
from release.manifest import Manifest
from release.repository import RefusedError, Repository, State
from release.repository.publish import Admit
from release.signing.keys import KeyDirectory
from release.signing.keys import policy as policies
from release.signing.keys.keyring import ARTIFACTS, REBUILDERS
from release.signing.sigstore import Verifier, keys_by_hint
from services.lib.trust.layout import Offer

TURN_ON = "./strake keys gate"
"""The command that adds a policy to a keyring."""


class NotQualifiedError(RefusedError):
    """A release does not meet the policy of a channel."""


@dataclass(frozen=True, slots=True)
class Gate:
    """The gate of one channel, for a keyring that has a policy.

    Raises:
        RefusedError: the waiver has no reason, or names something that is not required.
    """

    repository: Repository
    channel: str
    requirements: tuple[Requirement, ...]
    waiver: Waiver = field(default_factory=Waiver)

    def __post_init__(self) -> None:
        rules = self._policy.rules(self.channel)
        known = [each.name for each in self.requirements]
        if rules.days:
            known.append(policies.DAYS)
        if rules.rebuilders:
            known.append(policies.REBUILDERS)
        for name in self.waiver.names:
            if name not in (*known, policies.ALL):
                raise RefusedError(
                    f"{self.channel} does not require {name}, so it cannot be waived",
                    f"waive {policies.ALL}, or some of: {', '.join(known)}",
                )
        if self.waiver.names and not self.waiver.reason:
            raise RefusedError("a waiver needs a reason", "give one with --why")

    @property
    def _keys(self) -> KeyDirectory:
        return self.repository.keys

    @property
    def _policy(self) -> policies.QualificationPolicy:
        policy = self._keys.keyring.qualification
        assert policy is not None
        return policy

    def check_direct_cut(self) -> None:
        """Raise NotQualifiedError if the policy has a rule that only a promotion can meet."""
        rules, before = self._policy.rules(self.channel), decision.previous_channel(self.channel)
        for name, number, what in (
            (policies.DAYS, rules.days, f"time in {before}"),
            (policies.REBUILDERS, rules.rebuilders, "rebuilders"),
        ):
            if number and not self.waiver.covers(name):
                raise NotQualifiedError(
                    f"{self.channel} requires {what}, which a direct cut cannot have",
                    f"cut into alpha and promote, or pass --waive {name} --why REASON",
                )

    def require(
        self,
        state: State | None,
        manifest: Manifest,
        now: datetime.datetime,
        staged: Sequence[bytes] = (),
    ) -> Record:
        """Return the record that admits a release. `staged` has results that are not stored yet.

        Raises:
            NotQualifiedError: a requirement is neither met nor waived, or a result is damaged.
        """
        evidence = self._evidence(manifest, staged)
        findings = self._findings(state, manifest, evidence, now)
        record = Record(decision.with_waiver(findings, self.waiver), self._policy.checks)
        if record.blocking:
            raise self._refusal(manifest, record.blocking, evidence.rejected)
        if not evidence.damaged:
            return record
        paths = ", ".join(RESULTS.path(manifest.version, name) for name in evidence.damaged)
        if not self.waiver.covers(policies.ALL):
            raise NotQualifiedError(
                f"a test result is damaged, and may have been a failure: {paths}",
                "delete it to go on without it, or restore it on the host that ran the check",
                command=f"./strake qualify {manifest.version} --for {self.channel}",
            )
        waived = Finding("damaged results", Status.MISSING, paths, waiver=self.waiver.reason)
        return Record((*record.findings, waived), record.policy)

    def ignored(self, manifest: Manifest) -> tuple[str, ...]:
        """Return why each stored result that does not count was ignored."""
        return self._evidence(manifest, ()).rejected

    def admission(
        self, manifest: Manifest, now: datetime.datetime, staged: Sequence[bytes] = ()
    ) -> Admit:
        """Return the decision that the repository makes under its lock, just before publishing."""

        def admit(state: State, offer: Offer) -> Json:
            if offer.manifest.sha256 != manifest.digest:
                raise RefusedError(f"{offer.version} changed after it was qualified")
            record = self.require(state, manifest, now, staged)
            for bundle in staged:
                RESULTS.add(self.repository.store, manifest.version, bundle)
            return record.as_json()

        return admit

    def _evidence(self, manifest: Manifest, staged: Sequence[bytes]) -> Evidence:
        bundles = [*RESULTS.read(self.repository.store, manifest.version)]
        bundles += [(RESULTS.file_name(data), data) for data in staged]
        return weigh(manifest.digest, bundles, qualifiers(self._keys))

    def _findings(
        self, state: State | None, manifest: Manifest, evidence: Evidence, now: datetime.datetime
    ) -> Iterator[Finding]:
        destination = state.channel(self.channel) if state else None
        current = decision.upgraded_from(destination, manifest.version)
        previous = current.manifest.sha256 if current else ""
        for requirement in self.requirements:
            yield decision.judge_check(requirement, evidence.results, previous)
        rules = self._policy.rules(self.channel)
        if rules.days:
            name = decision.previous_channel(self.channel)
            channel = state.channel(name) if state else None
            offer = channel.offer(manifest.version) if channel else None
            yield decision.judge_days(rules.days, name, offer.since if offer else None, now)
        if rules.rebuilders:
            trusted = Verifier(keys_by_hint(self._keys.public_keys(ARTIFACTS, REBUILDERS)))
            tally = Reproductions(self.repository.store.directory).tally(manifest, trusted)
            yield decision.judge_rebuilders(rules.rebuilders, manifest, tally)

    def _refusal(
        self, manifest: Manifest, blocking: Sequence[Finding], rejected: Sequence[str]
    ) -> NotQualifiedError:
        lines = [f"{each.name}: {each.describe()}" for each in blocking]
        lines += [f"not counted: {text}" for text in rejected]
        listed = "".join(f"\n  {line}" for line in lines)
        message = f"{manifest.version} is not qualified for {self.channel}:{listed}"
        urgent = "an urgent fix can go out with --waive NAME --why REASON"
        checks = [each for each in blocking if each.name not in policies.RESERVED]
        if checks:
            command = f"./strake qualify {manifest.version} --for {self.channel}"
            if any(each.status is Status.FAILED for each in checks):
                command = f"./strake qualify {manifest.version} --for {self.channel} --retry"
            return NotQualifiedError(message, f"{urgent}; otherwise, run", command=command)
        if any(each.name == policies.REBUILDERS for each in blocking):
            command = f"./strake reproduce {manifest.version}"
            return NotQualifiedError(message, f"{urgent}; otherwise, rebuild it", command=command)
        return NotQualifiedError(message, f"{urgent}; otherwise, wait")
