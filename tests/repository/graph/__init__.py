"""Integration tests of the Pants plugin, run in a small generated repository."""
