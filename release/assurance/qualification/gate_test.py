import base64
import hashlib
import json

import pytest

from release.assurance.qualification.testkit import make_gated
from release.assurance.rebuilds import Store as Reproductions
from release.assurance.rebuilds import report, statement
from release.assurance.verify import Selection as Everything
from release.assurance.verify import verify
from release.errors import NotQualifiedError
from release.manifest import Policy
from release.publishing.export.oci import DirectoryDestination, Selection, export
from release.repository import RefusedError, add, collect_garbage, promote, refresh, roll_out
from release.rules.checks import Requirement, Waiver
from release.rules.policy import ChannelRules, QualificationPolicy
from release.rules.result import Outcome
from release.signing.keys import KeyDirectory, KeysError
from release.signing.keys.source import generate
from release.signing.sigstore import KeySigner
from release.testkit import (
    DAY,
    NOW,
    ONE,
    THREE,
    TWO,
    channel_of,
    fail_on_prompt,
    make_release,
    pinned_root,
)
from services.lib.trust import Source, session


@pytest.fixture
def gated(tmp_path):
    return make_gated(tmp_path)


def _session(gated, place=None, now=NOW):
    place = place or gated.repository.store.directory
    cache = gated.directory / f"cache-{place.name}"
    return session(cache, pinned_root(gated.repository.keys), Source.at(str(place)), now)


def _verified(gated, place=None, now=NOW):
    """Return the report about the newest release of beta."""
    with _session(gated, place, now) as opened:
        location = str(place or gated.repository.store.directory)
        return verify(opened, location, Everything(("beta",)), gated.directory).releases[0]


def _altered(gated, manifest):
    failure = json.loads(gated.sign(manifest, outcome=Outcome.FAILED))
    failure["dsseEnvelope"]["payload"] = json.loads(gated.sign(manifest))["dsseEnvelope"]["payload"]
    assert b'"PASSED"' in base64.b64decode(failure["dsseEnvelope"]["payload"])
    return json.dumps(failure).encode()


def _by_role(role):
    return lambda g, m: g.sign(m, KeySigner(g.repository.keys.signers(role)[0]))


REFUSALS = {
    "missing": (lambda g, m: g.sign(m, check="other"), "boot: missing"),
    "failed": (lambda g, m: g.sign(m, outcome=Outcome.FAILED, detail="a hang"), "failed: a hang"),
    "skipped": (lambda g, m: g.sign(m, outcome=Outcome.SKIPPED), "boot: skipped"),
    "altered": (_altered, "invalid signature"),
    "garbled": (lambda g, m: b"{", "not counted: "),
    "unknown key": (
        lambda g, m: g.sign(m, KeySigner(generate(g.directory / "stranger.pem"))),
        "a key that is not a qualifier",
    ),
    "artifacts key": (_by_role("artifacts"), "a key that is not a qualifier"),
    "channel key": (_by_role("beta"), "a key that is not a qualifier"),
    "another release": (lambda g, m: g.sign(g.cut(TWO)), "for another release"),
}


@pytest.mark.costly
@pytest.mark.parametrize("case", REFUSALS)
def test_only_a_trusted_pass_for_this_release_admits_it(gated, case):
    manifest, (make, message) = gated.cut(ONE), REFUSALS[case]
    gated.store(manifest, make(gated, manifest))
    with pytest.raises(NotQualifiedError, match=message) as raised:
        gated.promote(manifest)
    assert raised.value.command.startswith("./strake qualify 324.0.0 --channel beta")
    assert channel_of(gated.repository, "beta").offers == ()


@pytest.mark.parametrize("channel", ["beta", "stable"])
def test_no_route_bypasses_the_gate(gated, channel):
    gated.cut(ONE)
    with pytest.raises(RefusedError, match="takes only qualified releases"):
        promote(gated.repository, ONE, "alpha", channel, NOW)
    release = make_release(gated.directory, TWO, gated.repository.keys)
    with pytest.raises(RefusedError, match="takes only qualified releases"):
        add(gated.repository, release, channel, Policy(), NOW)


def test_a_failure_stands_until_a_retry_names_it(gated):
    manifest = gated.cut(ONE)
    failure = gated.sign(manifest, outcome=Outcome.FAILED)
    gated.store(manifest, failure)
    gated.store(manifest, gated.sign(manifest, finished=NOW + DAY))
    with pytest.raises(NotQualifiedError, match="boot: failed"):
        gated.promote(manifest)
    retries = (hashlib.sha256(failure).hexdigest(),)
    gated.store(manifest, gated.sign(manifest, outcome=Outcome.RETRIED, retries=retries))
    gated.promote(manifest)
    assert _verified(gated).qualification.summary() == "passed after a retry: boot"


def test_an_upgrade_counts_only_from_the_current_release(gated):
    gated.requirements = (Requirement("boot", upgrade=True),)
    one, two, three = map(gated.cut, (ONE, TWO, THREE))
    for manifest in (one, two):
        gated.store(manifest, gated.sign(manifest, outcome=Outcome.NOT_APPLICABLE))
    gated.promote(one)
    with pytest.raises(NotQualifiedError, match="did not run against the channel's current"):
        gated.promote(two)
    for manifest in (two, three):
        gated.store(manifest, gated.sign(manifest, previous=one.digest))
    gated.promote(two)
    with pytest.raises(NotQualifiedError, match="did not run against the channel's current"):
        gated.promote(three)


def test_days_count_in_the_previous_channel(tmp_path):
    gated = make_gated(tmp_path, QualificationPolicy(channels={"stable": ChannelRules(days=7)}))
    manifest = gated.cut(ONE)
    gated.store(manifest, gated.sign(manifest))
    with pytest.raises(NotQualifiedError, match="needs 7 days in beta, and is not there"):
        gated.promote(manifest, ("alpha", "stable"), NOW + 8 * DAY)
    gated.promote(manifest, now=NOW + 8 * DAY)
    with pytest.raises(NotQualifiedError, match="until 2026-12-06 12:00 UTC"):
        gated.promote(manifest, ("beta", "stable"), NOW + 14 * DAY)
    gated.promote(manifest, ("beta", "stable"), NOW + 15 * DAY)


def test_rebuilders_must_agree_and_a_qualifier_is_none(tmp_path):
    gated = make_gated(tmp_path, QualificationPolicy(channels={"beta": ChannelRules(rebuilders=1)}))
    manifest = gated.cut(ONE)
    gated.store(manifest, gated.sign(manifest))

    def rebuilt(role, digests):
        signer = KeySigner(gated.repository.keys.signers(role)[0])
        bundle = signer.sign_statement(statement(report(manifest, "c" * 40, "me", digests, NOW)))
        Reproductions(gated.repository.store.directory).add(ONE, bundle)

    same = {each.name: each.sha256 for each in manifest.artifacts}
    rebuilt("qualifiers", same)
    rebuilt("artifacts", same)
    with pytest.raises(NotQualifiedError, match="reproduced by 0, 1 required"):
        gated.promote(manifest, ("alpha", "stable"))
    rebuilt("rebuilders", same)
    gated.promote(manifest)
    rebuilt("artifacts", {})
    with pytest.raises(NotQualifiedError, match="a rebuilder got other digests"):
        gated.promote(manifest, ("beta", "stable"))


def test_a_waiver_is_published_and_covers_one_channel(gated):
    manifest = gated.cut(ONE)
    with pytest.raises(RefusedError, match="needs a reason"):
        gated.promote(manifest, waiver=Waiver(("boot",)))
    with pytest.raises(RefusedError, match="does not require days"):
        gated.promote(manifest, waiver=Waiver(("days",), "Urgent"))
    gated.promote(manifest, waiver=Waiver(("boot",), "Urgent"))
    assert _verified(gated).qualification.summary() == "WAIVED: boot (Urgent)"
    with pytest.raises(NotQualifiedError, match="boot: missing"):
        gated.promote(manifest, ("beta", "stable"))


def test_the_record_and_the_results_outlast_upkeep_and_exports(gated, tmp_path):
    manifest = gated.cut(ONE)
    gated.store(manifest, gated.sign(manifest))
    gated.promote(manifest)
    roll_out(gated.repository, ONE, "beta", NOW, 10)
    for later in (NOW + 70 * DAY, NOW + 85 * DAY):
        refresh(gated.repository, later)
        removed = collect_garbage(gated.repository, later).removed
    assert removed
    with (
        _session(gated, now=later) as opened,
        DirectoryDestination.opened(tmp_path / "stick") as stick,
    ):
        export(opened, stick, Selection())
    for place in (None, tmp_path / "stick"):
        found = _verified(gated, place, later)
        assert found.qualification.summary() == "passed: boot"
        assert (found.problems, found.qualification_notes) == ((), ())


def test_verify_compares_the_results_with_the_record(gated):
    manifest = gated.cut(ONE)
    path = gated.store(manifest, gated.sign(manifest))
    gated.promote(manifest)
    path.write_bytes(gated.sign(manifest, detail="other"))
    (problem,) = _verified(gated).problems
    assert f"qualifications/324.0.0/{path.name} differs" in problem.message
    path.unlink()
    found = _verified(gated)
    assert found.problems == ()
    assert "lacks 1 of the test results" in found.qualification_notes[0]


def test_a_publishing_key_cannot_qualify_under_another_name(gated):
    path = gated.repository.keys.path
    with (path / "keyring.toml").open("a") as keyring:
        keyring.write('[[key]]\nname = "q"\nroles = ["qualifiers"]\n')
        keyring.write('uri = "file:private/stable-1.pem"\n')
    with pytest.raises(KeysError, match="cannot also be a key of stable"):
        KeyDirectory(path, fail_on_prompt).draft(NOW)
