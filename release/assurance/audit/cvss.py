"""The base score of a CVSS 3.0 or 3.1 vector, and its rating (sections 7.1 and 5 of CVSS 3.1)."""

from __future__ import annotations

import functools
import math

from release.assurance.audit.model import Severity

_IMPACT = {"H": 0.56, "L": 0.22, "N": 0.0}
_VECTOR = {"N": 0.85, "A": 0.62, "L": 0.55, "P": 0.2}
_COMPLEXITY = {"L": 0.77, "H": 0.44}
_PRIVILEGES = {"U": {"N": 0.85, "L": 0.62, "H": 0.27}, "C": {"N": 0.85, "L": 0.68, "H": 0.5}}
_INTERACTION = {"N": 0.85, "R": 0.62}
_RATINGS = ((9.0, Severity.CRITICAL), (7.0, Severity.HIGH), (4.0, Severity.MEDIUM))


def base_score(vector: str) -> float | None:
    """Return the base score, or None if `vector` is not a complete vector of version 3."""
    metrics = dict(part.partition(":")[::2] for part in vector.split("/"))
    try:
        if metrics["CVSS"] not in ("3.0", "3.1"):
            return None
        loss = 1 - math.prod(1 - _IMPACT[metrics[name]] for name in "CIA")
        ease = 8.22 * _VECTOR[metrics["AV"]] * _COMPLEXITY[metrics["AC"]]
        ease *= _PRIVILEGES[metrics["S"]][metrics["PR"]] * _INTERACTION[metrics["UI"]]
    except KeyError:
        return None
    if metrics["S"] == "C":
        impact, factor = 7.52 * (loss - 0.029) - 3.25 * (loss - 0.02) ** 15, 1.08
    else:
        impact, factor = 6.42 * loss, 1.0
    if impact <= 0:
        return 0.0
    return math.ceil(round(min(factor * (impact + ease), 10) * 100_000) / 10_000) / 10


@functools.lru_cache(maxsize=4096)
def rating(vector: str) -> Severity:
    """Return the rating of a vector."""
    if (score := base_score(vector)) is None:
        return Severity.UNRATED
    return next((severity for least, severity in _RATINGS if score >= least), Severity.LOW)
