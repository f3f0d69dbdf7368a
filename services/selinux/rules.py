"""Decides which label a file in a protected path should get. It does no I/O.

A rule's *scope* is `dir` for a directory alone, or `tree` for a path and everything below it. `top`
is like `tree`, but existing files below the path keep their labels. Later rules override earlier
ones.
"""

from __future__ import annotations

from collections.abc import Sequence
from fnmatch import fnmatchcase

from services.lib.machine.label_table import Rule, parts

DATA = "data_t"
_SHARED = "container_file_t"
_DATA_PARENTS = ("home_root_t", "home_t", "home_local_t", "media_t", "var_log_t")
_READABLE = (
    *("usr_t", "usr_local_t", "etc_t", "update_etc_t", "state_t", "var_t", "var_lib_t"),
    "journal_t",
)
_OF_DAEMONS = ("etcd_var_lib_t", "update_etc_t", "update_var_lib_t")
"""A confined daemon cannot write files of any other type."""


def rule_for(rules: Sequence[Rule], path: str) -> Rule | None:
    """Return the rule for a path on STATE, or None if it is the owner's data."""
    names = parts(path)
    for rule in reversed(rules):
        wanted = parts(rule.path)
        depth_fits = len(names) == len(wanted) or (len(names) > len(wanted) and rule.scope != "dir")
        # The rule for / has no parts. It is for the root slot, and does not apply to STATE.
        if wanted and depth_fits and all(map(fnmatchcase, names, wanted)):
            return rule
    return None


def leads_to_rule(rules: Sequence[Rule], directory: str) -> bool:
    """Return whether a directory can hold a file that needs a look.

    The scope `top` does not count, because there may be millions of files below such a path. In
    /etc they are still visited, because the rule for /etc itself has the scope `tree`.
    """
    names = parts(directory)
    for rule in rules:
        wanted = parts(rule.path)
        reaches_below = len(names) < len(wanted) or rule.scope == "tree"
        if wanted and reaches_below and all(map(fnmatchcase, names, wanted)):
            return True
    return False


def correction(rules: Sequence[Rule], path: str, current: str) -> str:
    """Return the type that a file needs in place of `current`, or "".

    A label is never made weaker, and one from the volume options :z and :Z stays.
    """
    rule = rule_for(rules, path)
    if rule is None or current in (rule.type, _SHARED):
        return ""
    # Below a `top` path, only a file that containers could change is corrected. One that they can
    # merely read keeps its label, because the image's own files there are readable too.
    if rule.scope == "top" and not rule.covers(path):
        return rule.type if _strength(current) < _strength("etc_t") else ""
    is_stronger = _strength(rule.type) > _strength(current)
    is_as_strong = _strength(rule.type) == _strength(current)
    return rule.type if is_stronger or (is_as_strong and rule.type in _OF_DAEMONS) else ""


def _strength(name: str) -> int:
    """Return how well a type protects a file from containers, from 0 to 3."""
    if name == DATA:
        return 0  # They can write it.
    if name in _DATA_PARENTS:
        return 1  # They can add to it.
    if name in _READABLE:
        return 2  # They can read it.
    return 3  # They cannot open it.
