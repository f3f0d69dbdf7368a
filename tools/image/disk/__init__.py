"""Disk images, with their partitions and file systems.

The parts, from top to bottom:

    filesystems  reproducible creation of file systems directly inside a disk image, without root
    derive       deterministic UUIDs, salts and serial numbers, derived from a seed for reproducible
                 builds
    layout       parser for the disk's partition layout, `layout.toml`
    sparse       hashing and zstd compression of sparse disk images, without reading their holes
"""
