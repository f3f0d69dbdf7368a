"""The inputs of a format writer: the disk image, template variables and output paths."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from uuid import UUID

from services.lib.proc import run
from services.lib.release.version import Version
from tools.brand import Brand
from tools.formats.blocks import Disk
from tools.formats.errors import FormatError
from tools.formats.table import Format, TemplateValues
from tools.image import flavor
from tools.image.disk import derive
from tools.sandbox.guest import Step


@dataclass(frozen=True, slots=True)
class Job:
    """The conversion of one image to one format.

    Attributes:
        spec: the format's entry in formats.toml.
        image: the output directory of the image step, with disk.raw.zst, image.json, root.slot and
            bzImage.
        metadata: the content of image.json.
    """

    step: Step
    spec: Format
    brand: Brand
    version: Version
    image: Path
    metadata: Mapping[str, object]

    @property
    def jobs(self) -> int:
        """The number of threads to use. The output does not depend on it."""
        return self.step.jobs

    @property
    def flavored_version(self) -> str:
        """The version as file names have it, such as `324.0.0-metal`."""
        return flavor.variant(self.step).suffixed(str(self.version))

    @property
    def names(self) -> TemplateValues:
        """The template variables that describe the brand and the version."""
        return TemplateValues(
            {
                "id": self.brand.id,
                "name": self.brand.name,
                "vendor": self.brand.vendor,
                "vendor_url": self.brand.urls.vendor,
                "home": self.brand.urls.home,
                "version": str(self.version),
            }
        )

    def target(self, output: str | None = None) -> Path:
        """Return the path of an output file. The default is the format's main file."""
        return self.step.out / (output or self.spec.main)

    def published_name(self, output: str | None = None) -> str:
        """Return the name under which an output file is published."""
        pattern = self.spec.files[output or self.spec.main]
        variant = flavor.variant(self.step)
        # On x86-64, the flavor is a suffix of the version. For another architecture, `file_name`
        # adds that architecture instead, at the end of the name's stem.
        version = self.flavored_version if variant.is_x86 else str(self.version)
        return variant.file_name(
            self.names.render(pattern, self.spec.name, version=version), version
        )

    def template(self, file: str, quote: Callable[[str], str], /, **values: str) -> str:
        """Render a template. `quote` escapes each value for the template's language."""
        path = self.step.inputs["templates"] / file
        return (
            TemplateValues({**self.names.values, **values})
            .quoted(quote)
            .render(path.read_text("utf-8"), file)
        )

    def uuid(self, purpose: str) -> UUID:
        """Derive a UUID from the brand, the version, the format and `purpose`."""
        return derive.uuid(f"{self.brand.id} {self.version}", f"{self.spec.name} {purpose}")

    def raw(self) -> Path:
        """Decompress the raw disk into the build directory. The caller may modify the file."""
        target = self.step.build / "disk.raw"
        run(["zstd", "-q", "-d", "--sparse", self.image / "disk.raw.zst", "-o", target])
        return target

    def disk(self, raw: Path | None = None) -> Disk:
        """Return the disk, extended to the size that the format requires."""
        path = raw or self.raw()
        return Disk(path, self.spec.size(path.stat().st_size))

    def partition(self, label: str) -> tuple[int, int]:
        """Return the offset and size of a partition, in bytes.

        Raises:
            FormatError: the image has no partition with that label.
        """
        partitions = self.metadata["partitions"]
        assert isinstance(partitions, list)
        for part in partitions:
            if part["label"] == label:
                return int(part["offset"]), int(part["bytes"])
        raise FormatError(f"the image has no partition {label}")


def load_image_metadata(image: Path) -> Mapping[str, object]:
    """Load image.json from the output directory of the image step.

    Raises:
        FormatError: the file has an unsupported format version.
    """
    metadata = json.loads((image / "image.json").read_text("utf-8"))
    if not isinstance(metadata, dict) or metadata.get("version") != 1:
        raise FormatError("image.json has an unsupported format version")
    return metadata
