"""What two releases differ in: packages, files, sizes, kernel, ELF, units, security fixes.

`load` reads the facts that a release publishes about itself, `update` finds what a machine
fetches, `compare` is pure, `texts` adds the changed lines of small files, and `text` and `html`
show the result. A difference is always a name with a before and an after, in sections, so that
every form shows the same.
"""

from release.diff.compare import compare
from release.diff.html import facts, page
from release.diff.load import KINDS, Contents, find, from_build, from_directory, from_targets
from release.diff.model import Change, Difference, Section, Update
from release.diff.text import SHOWN, render
from release.diff.texts import Read, explained, read_slot
from release.diff.update import update

__all__ = [
    "KINDS",
    "SHOWN",
    "Change",
    "Contents",
    "Difference",
    "Read",
    "Section",
    "Update",
    "compare",
    "explained",
    "facts",
    "find",
    "from_build",
    "from_directory",
    "from_targets",
    "page",
    "read_slot",
    "render",
    "update",
]
