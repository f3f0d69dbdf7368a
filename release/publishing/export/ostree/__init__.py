"""Export releases as an OSTree repository in archive mode, without the ostree program.

Each channel is a ref, and each release a commit with the tree of its root slot. Nothing depends on
the clock, so the same releases always give the same files.

The parts, from top to bottom:

    export        the procedure, and which commits of an earlier export stay
    slot_tree     turns a root slot into objects
    static_delta  packs the objects that a commit adds to its parent
    store         the directory
    objects       OSTree's object formats and its summary, which are built on `gvariant`
    gvariant      the GVariant serialization format, version 1.0, for the types that OSTree uses
"""

from release.publishing.export.ostree.export import ExportedRelease, export
from release.publishing.export.ostree.store import OstreeError

__all__ = ["ExportedRelease", "OstreeError", "export"]
