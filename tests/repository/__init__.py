"""Tests of the source tree itself: imports, tiers, docs, the build graph and the scripts."""
