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
    "DRIVER_KINDS",
    "KINDS",
    "DEFAULT_LIMIT",
    "Change",
    "ReleaseContents",
    "ReleaseDiff",
    "SlotReader",
    "DownloadSize",
    "compare",
    "with_line_diffs",
    "render_summary",
    "find",
    "kinds",
    "from_build",
    "from_directory",
    "from_targets",
    "render_page",
    "read_slot",
    "render",
    "download_size",
]
