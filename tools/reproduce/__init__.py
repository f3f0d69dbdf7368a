"""Reproducibility checks: build a target twice and compare the artifacts.

The two builds use separate copies of the source tree and share only hash-verified downloads. They
differ in the settings that commonly leak into builds: directory, umask, time zone, locale, host
name, user, home directory and CPU count (`VARIATIONS`). Artifacts are compared by digest, and
diffoscope explains any that differ.

The parts, from top to bottom:

    _build           runs one build
    _isolate, _vary  give it caches of its own; apply a variation to its process
    _compare         compares two directories of artifacts by content
"""

from tools.reproduce._build import VARIATIONS, Variation, build_varied, copy_tree
from tools.reproduce._compare import Comparison, compare, explain
from tools.reproduce._isolate import isolated

__all__ = [
    "VARIATIONS",
    "Comparison",
    "Variation",
    "build_varied",
    "compare",
    "copy_tree",
    "explain",
    "isolated",
]
