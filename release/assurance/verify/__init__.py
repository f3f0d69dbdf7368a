"""Verify a published repository: its TUF metadata, its files and their signatures.

Verification starts from a pinned root and does not trust the server (`services.lib.trust`). For
each selected release, `check` verifies that:

- the manifest, the channel metadata and the files agree;
- every file is signed by a key or identity that the metadata authorizes;
- every statement refers to the digests of these files.

Reading the files takes nearly all the time, so they are read in parallel. Rebuilder statements are
counted. Statements by untrusted keys, which anyone can submit, are only reported.

The parts, from top to bottom:

    check     verifies the releases
    rules     finds the rules that a channel breaks
    metadata  checks the server's copies of the metadata
    deltas    optionally applies each delta
    expiry    tells how long the metadata stays valid
    report    defines the result
"""

from release.assurance.verify.check import Omission, Rebuilders, Selection, verify
from release.assurance.verify.deltas import ApplyDelta
from release.assurance.verify.report import ReleaseReport, Report

__all__ = [
    "ApplyDelta",
    "Omission",
    "Rebuilders",
    "ReleaseReport",
    "Report",
    "Selection",
    "verify",
]
