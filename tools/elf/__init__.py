"""Checks of the ELF files and file privileges in a root tree, run before the image is built.

The parts, from top to bottom:

    check       `check`, which returns an `ElfReport` of file types, hardening and violations
    reader      `read_elf`, which parses the headers of a file into an `ElfInfo` (see `model`)
    loader      the library search of ld.so
    tree        `Tree`, a read-only file tree that is backed by a mapping or a tar archive
    capability  the decoder for file capabilities
    policy      the allowlist of setuid files, capabilities and text relocations
    model       data model for the headers of an ELF file
    errors      the exceptions

`testkit` builds ELF files and trees for tests.

In a tree without violations, ld.so finds every library and every interpreter exists. No file has
text relocations, a setuid or setgid bit, or capabilities, unless the policy file allows it and
gives a reason.

Only headers are read. A corrupt file never raises anything but `ElfError`. The same tree always
gives the same report.
"""
