"""Apply delta updates: rebuild a new root slot and UKI from the running release.

`release.contents.delta` generates the deltas. `read_header`, `rebuild_uki` and `rebuild_slot` (in
`apply`) are the entry points, and need only the standard library and liblz4.
docs/reference/update-format.md explains the design.

The parts, from top to bottom:

    apply                    applies a delta to the running release to rebuild the new UKI and the
                             new root slot
    new_blocks, slot_writer  produce the new slot's blocks and write them
    bytecode, compiler       regenerate .pyc files from their sources
    patches                  bsdiff-style patches
    slot_plan, runs          the description of the new slot's blocks
    source, lz4, uki         access to the old release's files, liblz4 and a UKI's command line
    image_blocks             block-level updates of a discoverable disk image (UAPI.3), such as a
                             system extension
    wire                     the container format
    blocks                   without a delta, downloads only the blocks that the machine lacks
    ranges                   downloads many byte ranges over several connections
    x86                      the patches' branch filter for x86-64 code
    hashtree                 verifies a slot against the dm-verity root hash in the signed UKI
    bigint                   adds byte strings as little-endian big integers, with GMP if it is
                             available
"""

from services.update.delta.apply import Header, read_header, rebuild_slot, rebuild_uki, write_uki
from services.update.delta.source import ReleaseFiles

__all__ = ["Header", "ReleaseFiles", "read_header", "rebuild_slot", "rebuild_uki", "write_uki"]
