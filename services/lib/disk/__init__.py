"""On-disk formats that both the image build and the update agent use.

`gpt` reads and writes GUID partition tables, and `live_gpt` modifies the table of a disk that is in
use. `verity` builds and checks dm-verity hash trees. `pe` finds the sections of a unified kernel
image, and `pcr_policy` computes its TPM policy. `luks` reads the header of an encrypted volume.
`partition_types` has the GPT types of each architecture.
"""
