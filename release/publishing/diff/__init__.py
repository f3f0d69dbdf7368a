"""Compare two releases: security fixes, packages, kernel options, ELF files, units and sizes.

The parts, from top to bottom:

    text, html  render the diff
    compare     computes the diff, without I/O
    download    determines how much a machine downloads for the update
    line_diffs  adds the changed lines of small text files
    summary     condenses the diff into a few lines
    load        reads the JSON artifacts that describe a release
    model       the data types. Every change is a name with a before and an after value, grouped
                into sections, so that all output formats show the same information
"""

from release.contents.slot_files import read_slot
from release.publishing.diff.compare import compare
from release.publishing.diff.download import download_size
from release.publishing.diff.html import render_page, render_summary
from release.publishing.diff.line_diffs import SlotReader, with_line_diffs
from release.publishing.diff.load import (
    DRIVER_KINDS,
    KINDS,
    ReleaseContents,
    find,
    from_build,
    from_directory,
    from_targets,
    kinds,
)
from release.publishing.diff.model import Change, DownloadSize, ReleaseDiff
from release.publishing.diff.text import DEFAULT_LIMIT, render

__all__ = [
    "DEFAULT_LIMIT",
    "DRIVER_KINDS",
    "KINDS",
    "Change",
    "DownloadSize",
    "ReleaseContents",
    "ReleaseDiff",
    "SlotReader",
    "compare",
    "download_size",
    "find",
    "from_build",
    "from_directory",
    "from_targets",
    "kinds",
    "read_slot",
    "render",
    "render_page",
    "render_summary",
    "with_line_diffs",
]
