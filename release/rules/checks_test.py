import json
import random
from dataclasses import replace

import pytest

from release.assurance.qualification.statement import parse_result, statement
from release.rules.checks import Requirement, Waiver, judge_check, with_waiver
from release.rules.record import Finding, Record, Status
from release.rules.result import Outcome, Result
from release.signing.sigstore import BundleError, parse_statement
from release.testkit import HOUR, NOW

RESULT = Result("boot", Outcome.PASSED, "ab" * 32, NOW)
PASSES = (Outcome.PASSED, Outcome.RETRIED)


def _history(generator):
    """Return random results from hosts whose clocks differ and that see only some results."""
    results = {}
    for number in range(generator.randrange(7)):
        outcome = generator.choice(list(Outcome))
        failures = [key for key, each in results.items() if each.outcome is Outcome.FAILED]
        seen = tuple(key for key in failures if generator.random() < 0.7)
        results[f"digest-{number}"] = replace(
            RESULT,
            check=generator.choice(["boot", "boot", "other"]),
            outcome=outcome,
            previous=generator.choice(["current", "current", "older", ""]),
            finished=NOW + generator.randrange(-3, 3) * HOUR,
            retries=seen,
        )
    return results


@pytest.mark.parametrize("upgrade", [False, True])
def test_the_rules_hold_for_random_histories(upgrade):
    requirement, reached = Requirement("boot", upgrade), set()
    starts = ("current",) if upgrade else ("current", "")
    for seed in range(1500):
        generator = random.Random(seed)
        results = _history(generator)
        finding = judge_check(requirement, results, "current")
        reached.add(finding.status)
        own = {
            key: each
            for key, each in results.items()
            if each.check == "boot" and (each.previous in starts or each.outcome is Outcome.FAILED)
        }
        outcomes = {each.outcome for each in own.values()}
        failures = {key for key, each in own.items() if each.outcome is Outcome.FAILED}
        runs = [run for run in results.values() if run.check == "boot"]
        repeated = {
            key
            for run in runs
            if run.outcome in PASSES
            for key in run.retries
            if run.previous == "current" or results[key].previous != "current"
        }
        has_pass = not outcomes.isdisjoint({*PASSES, Outcome.NOT_APPLICABLE})
        assert finding.status.is_met == (has_pass and failures <= repeated), seed
        assert set(finding.results) <= own.keys(), seed
        if finding.status in (Status.FAILED, Status.RETRIED):
            assert failures <= set(finding.results), seed
        if finding.status is Status.PASSED:
            assert outcomes.isdisjoint({Outcome.FAILED, Outcome.RETRIED}), seed
        shuffled = dict(generator.sample(list(results.items()), len(results)))
        assert judge_check(requirement, shuffled, "current") == finding, seed
        (waived,) = with_waiver([finding], Waiver(("all",), "urgent"))
        assert (waived.status, waived.blocks) == (finding.status, False), seed
        assert bool(waived.waiver) == finding.blocks, seed
        assert with_waiver([finding], Waiver(("other",), "urgent")) == (finding,), seed
    assert reached == set(Status)


@pytest.mark.parametrize(
    ("outcome", "word", "listed"),
    [
        (Outcome.PASSED, "PASSED", ["passedTests"]),
        (Outcome.RETRIED, "WARNED", ["warnedTests"]),
        (Outcome.FAILED, "FAILED", ["failedTests"]),
        (Outcome.SKIPPED, "FAILED", []),
        (Outcome.NOT_APPLICABLE, "PASSED", []),
    ],
)
def test_a_result_is_an_in_toto_test_result(outcome, word, listed):
    result = replace(RESULT, outcome=outcome, retries=("cd",), environment={"accelerator": "tcg"})
    document = json.loads(statement(result))
    assert document["predicateType"] == "https://in-toto.io/attestation/test-result/v0.1"
    assert document["subject"] == [{"name": "manifest.json", "digest": {"sha256": "ab" * 32}}]
    assert document["predicate"]["result"] == word
    assert [key for key, value in document["predicate"].items() if value == ["boot"]] == listed
    assert parse_result(parse_statement(statement(result), "x"), "x") == result


@pytest.mark.parametrize(
    "change", [{"failedTests": ["boot"]}, {"configuration": []}, {"configuration": [None]}]
)
def test_a_malformed_result_is_rejected(change):
    document = json.loads(statement(RESULT))
    document["predicate"] |= change
    with pytest.raises(BundleError):
        parse_result(parse_statement(json.dumps(document).encode(), "x"), "x")


def test_a_summary_abridges_only_passes():
    findings = [Finding(f"check-{number}", Status.PASSED) for number in range(30)]
    findings += [Finding("update", Status.RETRIED), Finding("days", Status.MISSING, waiver="A fix")]
    summary = "passed: 30 checks; passed after a retry: update; WAIVED: days (A fix)"
    assert Record(tuple(findings)).summary() == summary
