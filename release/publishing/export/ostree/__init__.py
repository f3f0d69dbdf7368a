"""Export releases as an OSTree repository in archive mode, without the ostree program.

Each channel is a ref, and each release a commit with the tree of its root slot. Nothing depends on
the clock, so the same releases always give the same files.

- `export`: the procedure, and which commits of an earlier export stay.
- `slot_tree`: turns a root slot into objects.
- `objects`: OSTree's object formats and its summary, which are built on `gvariant`.
- `static_delta`: packs the objects that a commit adds to its parent.
- `store`: the directory.
"""

from release.publishing.export.ostree.export import ExportedRelease, export
from release.publishing.export.ostree.store import OstreeError

__all__ = ["ExportedRelease", "OstreeError", "export"]
