"""Match a plan's canaries, the machines that go first, in SQL. This repeats `policy.shares`.

An entry is a pattern for a machine's ID or alias, such as `web-*`, or for a label, such as
`role=canary`.
"""

from __future__ import annotations

import re

import sqlalchemy as sa

from services.update_server.model import Rollout
from services.update_server.model.settings import REPORTED_LABELS
from services.update_server.store import schema

_machine = schema.machines.c
_Condition = sa.ColumnElement[bool]


def is_canary(rollout: Rollout) -> _Condition:
    """Return the condition of `shares.is_canary`."""
    return sa.or_(sa.false(), *map(matches, rollout.plan.canaries))


def matches(canary: str) -> _Condition:
    """Return the condition that a canary's pattern matches a machine's ID, alias or label."""

    def like(text: sa.ColumnElement[str], pattern: str) -> _Condition:
        """Match a pattern in which `*` is the only wildcard. SQL's `%` and `_` are escaped."""
        return text.ilike(re.sub(r"[%_!]", r"!\g<0>", pattern).replace("*", "%"), escape="!")

    key, is_label, value = canary.partition("=")
    if not is_label:
        return like(_machine.id, canary) | like(_machine.alias, canary)
    if key.lower() in REPORTED_LABELS:
        return like(_machine[key.lower()], value)
    # `labels` is a text such as "rack=3,role=web". Commas are added around it, so that the first
    # and the last pair have a comma on both sides too.
    labels = "," + _machine.labels + ","
    may_match = like(labels, f"*,{canary},*")
    if "*" not in canary:
        return may_match
    # LIKE is fast, but its wildcard runs on into the next label: `role=*web` would match
    # "role=db,tier=web". A regular expression therefore checks the rows that LIKE finds.
    return may_match & sa.func.lower(labels).regexp_match(_within_one_label(canary.lower()))


def _within_one_label(pattern: str) -> str:
    """Return a regular expression that finds `pattern` between two commas, in either database."""
    first, *middle, last = map(re.escape, pattern.split("*"))
    # Each star but the last ends at the first occurrence of the text after it. So nothing is tried
    # twice, however many stars there are.
    steps = "".join(f"(?:(?!{text})[^,])*{text}" for text in middle if text)
    return f",{first}{steps}[^,]*{last},"
