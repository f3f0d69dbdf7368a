"""Apply delta updates: rebuild a new root slot and UKI from the running release.

`release.contents.delta` generates the deltas. `read_header`, `rebuild_uki` and `rebuild_slot` (in
`apply`) are the entry points, and need only the standard library and liblz4.
docs/reference/update-format.md explains the design.

    wire                      the container format
    patches, bigint, x86      bsdiff-style patches, with a branch filter for x86-64 code
    slot_plan, runs           the description of the new slot's blocks
    new_blocks, slot_writer   produce those blocks and write them
    bytecode, compiler        regenerate .pyc files from their sources
    source, lz4, uki          access to the old release's files, liblz4 and a UKI's command line

Without a delta, `blocks` downloads only the blocks that the machine lacks. `hashtree` verifies a
slot against the dm-verity root hash in the signed UKI.
"""

from services.update.delta.apply import Header, read_header, rebuild_slot, rebuild_uki, write_uki
from services.update.delta.source import ReleaseFiles

__all__ = ["Header", "ReleaseFiles", "read_header", "rebuild_slot", "rebuild_uki", "write_uki"]
