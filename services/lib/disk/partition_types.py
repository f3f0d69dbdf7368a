"""The GPT partition types that depend on the architecture (UAPI.2, Discoverable Partitions)."""

from __future__ import annotations

from uuid import UUID

from services.lib.release.architectures import ARM64, X86_64

ROOT = {
    X86_64: UUID("4f68bce3-e8cd-4db1-96e7-fbcaf984b709"),
    ARM64: UUID("b921b045-1df0-41c3-af44-4c6f280d3fae"),
}
USR = {
    X86_64: UUID("8484680c-9521-48c6-9c11-b0720656f69e"),
    ARM64: UUID("b0e01050-ee5f-4390-949a-9101b17104e9"),
}
USR_VERITY = {
    X86_64: UUID("77ff5f63-e7b6-4633-acf4-1565b864c0e6"),
    ARM64: UUID("6e11a4e7-fbca-4ded-b9e9-e1a512bb664e"),
}
