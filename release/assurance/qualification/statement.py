"""The result of a check as an in-toto statement with the Test Result predicate, version 0.1.

The subject is the release's `manifest.json`, which has the digest of every artifact. The predicate
lists a check as passed, warned (it passed after a retry) or failed. A check that was skipped or is
not applicable is in no list. The predicate's `configuration` has one entry, which names the check.
That entry's `annotations` have the details for which the standard has no field, such as the
duration and the exact outcome.
"""

from collections.abc import Mapping
from typing import Any

from release.canonical import Json, encode
from release.rules.result import Outcome, Result
from release.signing.sigstore import BundleError, Statement
from release.signing.sigstore.statement import TYPE
from services.lib.errors import StrakeError
from services.lib.text.times import rfc3339
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import parse_time

PREDICATE = "https://in-toto.io/attestation/test-result/v0.1"
_LISTS = ("passedTests", "warnedTests", "failedTests")
_ENCODING = {
    Outcome.PASSED: ("PASSED", "passedTests"),
    Outcome.RETRIED: ("WARNED", "warnedTests"),
    Outcome.NOT_APPLICABLE: ("PASSED", None),
    # A verifier that reads only `result` must not take a skipped check for a pass.
    Outcome.SKIPPED: ("FAILED", None),
    Outcome.FAILED: ("FAILED", "failedTests"),
}
"""For each outcome: the predicate's `result`, and the list that names the check, if any."""


def statement(result: Result) -> bytes:
    """Encode a result as an in-toto statement in canonical JSON."""
    annotations: dict[str, Json] = {
        "outcome": result.outcome.value,
        "finishedOn": rfc3339(result.finished),
        "seconds": result.seconds,
        "detail": result.detail,
        "previous": result.previous,
        "retries": list(result.retries),
        "environment": dict(result.environment),
    }
    if result.command:
        annotations["command"] = result.command
    if result.inputs:
        annotations["inputs"] = result.inputs
    check: Json = {
        "name": result.check,
        "uri": f"urn:check:{result.check}",
        "annotations": annotations,
    }
    return encode(
        {
            "_type": TYPE,
            "subject": [{"name": MANIFEST, "digest": {"sha256": result.release}}],
            "predicateType": PREDICATE,
            "predicate": {"configuration": [check], **_verdict(result.check, result.outcome)},
        }
    )


def parse_result(found: Statement, where: str) -> Result:
    """Extract the result from a statement. `where` names the source in error messages.

    Raises:
        BundleError: the statement is not a test result, is malformed, or contradicts itself.
    """
    if found.predicate_type != PREDICATE:
        raise BundleError(f"{where}: is not a test result: its type is {found.predicate_type}")
    predicate = found.predicate
    try:
        if not isinstance(predicate, dict):
            raise TypeError("the predicate is not an object")
        (check,) = predicate["configuration"]
        notes = check["annotations"]
        result = Result(
            check=str(check["name"]),
            outcome=Outcome(notes["outcome"]),
            release=found.subjects[MANIFEST],
            finished=parse_time(notes["finishedOn"]),
            seconds=int(notes["seconds"]),
            detail=str(notes["detail"]),
            previous=str(notes["previous"]),
            retries=tuple(map(str, notes["retries"])),
            environment={str(key): str(value) for key, value in notes["environment"].items()},
            command=str(notes.get("command", "")),
            inputs=_inputs(notes),
        )
    except (KeyError, TypeError, ValueError, AttributeError, OverflowError, StrakeError) as error:
        raise BundleError(f"{where}: malformed test result: {error!r}") from error
    for key, value in _verdict(result.check, result.outcome).items():
        if predicate.get(key) != value:
            raise BundleError(f"{where}: {key} contradicts the outcome {result.outcome}")
    return result


def _verdict(check: str, outcome: Outcome) -> dict[str, Json]:
    word, listed = _ENCODING[outcome]
    return {"result": word, **{name: [check] if name == listed else [] for name in _LISTS}}


def _inputs(notes: Mapping[str, Any]) -> str:
    """Return the digest of a result's inputs, which the tools up to base 2027-01-02 left out.

    Such a result is believed, unless it was made in a checkout with uncommitted changes. The
    environment's `checks`, which is the checkout's commit, then ends in `-dirty`. That result gets
    "uncommitted", which matches no digest.
    """
    is_dirty = str(notes["environment"].get("checks", "")).endswith("-dirty")
    return str(notes.get("inputs", "")) or ("uncommitted" if is_dirty else "")
