"""Parser for the disk's partition layout, `layout.toml`.

seed = "…"                the seed from which UUIDs and serial numbers are derived
slot_budget_mb = 130      the maximum size of a root slot, in units of 10^6 bytes
metal_slot_budget_mb      the same for the metal flavor, if it differs
[[partition]]
label = "ESP"             the GPT partition name
type = "…"                the GPT partition type UUID
size_mib = 512
content = "esp"           esp | root | spare | ext4
reason = "…"              the rationale for the size
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from uuid import UUID

from services.lib.text import textfile
from services.lib.text.toml import StringFormat, Table
from tools.debian import codenames
from tools.image.errors import DataError

MIB = 1 << 20
CONTENTS = ("esp", "root", "spare", "ext4")
_CONTENT = StringFormat("|".join(CONTENTS), f"one of {', '.join(CONTENTS)}")
_LABEL = StringFormat(r"[!-~]{1,36}", "up to 36 ASCII characters without spaces")
_TYPE = StringFormat(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "a lowercase UUID")


@dataclass(frozen=True, slots=True)
class PartitionSpec:
    """A partition to create. `content` is one of `CONTENTS`; a spare partition stays empty."""

    label: str
    type: UUID
    bytes: int
    content: str


@dataclass(frozen=True, slots=True)
class Layout:
    """The partition layout of a disk. The budgets are in bytes."""

    seed: str
    slot_budget: int
    partitions: tuple[PartitionSpec, ...]
    metal_slot_budget: int = 0

    def with_slot_size(self, mib: int) -> Layout:
        """Return the layout with root slots of another size."""
        partitions = tuple(
            replace(part, bytes=mib * MIB) if part.content in ("root", "spare") else part
            for part in self.partitions
        )
        return replace(self, partitions=partitions)


def load(path: Path, debian: str = "") -> Layout:
    """Read and validate a layout file, for the codename `debian`. Raises DataError."""
    return parse(textfile.read(path, DataError), path.name, debian)


def parse(text: str, name: str, debian: str = "") -> Layout:
    """Parse the content of a layout file. `name` identifies the file in error messages.

    Raises:
        DataError: the TOML is invalid, a key is missing or unknown, a label is used twice, or there
            is not exactly one ESP and one root partition.
    """
    with codenames.parse(text, name, DataError, debian) as top:
        seed = top.string("seed")
        budget = top.integer("slot_budget_mb")
        layout = Layout(
            seed=seed,
            slot_budget=budget * 10**6,
            metal_slot_budget=top.integer("metal_slot_budget_mb", default=budget) * 10**6,
            partitions=tuple(
                map(_parse_partition, top.table_array("partition", "label", required=True))
            ),
        )
    labels = [part.label for part in layout.partitions]
    if duplicates := sorted({label for label in labels if labels.count(label) > 1}):
        raise DataError(f"{name}: two partitions have the label {duplicates[0]}")
    for content in ("esp", "root"):
        if sum(part.content == content for part in layout.partitions) != 1:
            raise DataError(f"{name}: expected exactly one partition with content {content}")
    return layout


def _parse_partition(row: Table) -> PartitionSpec:
    row.string("reason")  # The key is required, although only people read it.
    return PartitionSpec(
        row.string("label", _LABEL),
        UUID(row.string("type", _TYPE)),
        row.integer("size_mib", minimum=1) * MIB,
        row.string("content", _CONTENT),
    )
