"""The base score of a CVSS 3.0 or 3.1 vector, and its rating (section 5 of CVSS 3.1)."""

import functools

from cvss import CVSS3, CVSS3Error

from release.assurance.audit.model import Severity

_RATINGS = ((9.0, Severity.CRITICAL), (7.0, Severity.HIGH), (4.0, Severity.MEDIUM))


def base_score(vector: str) -> float | None:
    """Return the base score, or None if `vector` is not a valid vector of version 3."""
    try:
        return float(CVSS3(vector).base_score)
    except CVSS3Error:
        return None


@functools.lru_cache(maxsize=4096)
def rating(vector: str) -> Severity:
    """Return the rating of a vector."""
    if (score := base_score(vector)) is None:
        return Severity.UNRATED
    return next((severity for least, severity in _RATINGS if score >= least), Severity.LOW)
