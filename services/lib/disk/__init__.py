"""On-disk formats that both the image build and the update agent use.

The parts, from top to bottom:

    luks             reads the tokens of a LUKS2 header, which say how its key slots are unlocked
    mirrored_disk    what a machine with a mirrored system disk shows of it
    addon            writes and reads UKI add-ons: PE files whose `.cmdline` systemd-stub appends to
                     the UKI's own
    live_gpt         changes a partition's UUID on a disk that is in use, safely across power cuts
    pcr_policy       the signed PCR 11 policy of a unified kernel image (UKI), as systemd-measure(1)
                     defines it
    gpt              encodes and decodes GUID partition tables (UEFI 2.10, chapter 5)
    partition_types  the GPT partition types that depend on the architecture (UAPI.2, Discoverable
                     Partitions)
    pe               finds the sections of a PE file, such as a unified kernel image (UKI)
    verity           builds and verifies dm-verity hash trees in veritysetup's format 1 (SHA-256, 4
                     KiB blocks)
"""
