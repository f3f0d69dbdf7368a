"""Build step that converts the image to one format.

Inputs: the outputs of the image step (under any name), `formats.toml`, `templates`, `brand` and
`version`. Some formats also need the outputs of the `uki`, `initrd` and `live` steps.

Parameters: `format`, a name from formats.toml, and `flavor`.

Outputs: the files that formats.toml lists for the format.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType

from services.lib.release.version import load_version
from services.lib.text.sizes import megabytes
from tools.brand import load_brand
from tools.formats import certificate, diskless, disks, table
from tools.formats.errors import FormatError
from tools.formats.job import Job, load_image_metadata
from tools.image import flavor
from tools.sandbox import guest

WRITERS: Mapping[str, Callable[[Job], None]] = MappingProxyType(
    {
        "qcow2": disks.write_qcow2,
        "vmdk": disks.write_vmdk,
        "gz": disks.write_gz,
        "vhd": disks.write_vhd,
        "gce": disks.write_gce,
        "ova": disks.write_ova,
        "vagrant": disks.write_vagrant,
        "ec2": diskless.write_ec2,
        "pxe": diskless.write_pxe,
        "iso": diskless.write_iso,
        "certificate": certificate.write,
    }
)


def build(step: guest.Step) -> None:
    """Write the files of the requested format."""
    step = flavor.with_plain_inputs(step)
    formats = table.load(step.inputs["formats.toml"])
    spec = table.find(formats, str(step.params["format"]))
    if spec.writer not in WRITERS:
        raise FormatError(
            f"format {spec.name}: unknown writer {spec.writer}", f"use one of {list(WRITERS)}"
        )
    images = [path for path in step.inputs.values() if (path / "image.json").is_file()]
    if len(images) != 1:
        raise FormatError(f"expected one image among the inputs, found {len(images)}")
    brand = load_brand(step.inputs["brand"])
    version = load_version(step.inputs["version"])
    job = Job(step, spec, brand, version, images[0], load_image_metadata(images[0]))
    guest.progress(f"write {brand.pretty_name(version)} as {spec.name}")
    WRITERS[spec.writer](job)
    for output in spec.files:
        size = job.target(output).stat().st_size
        guest.progress(f"{job.published_name(output)}: {megabytes(size, '.1f')}")


if __name__ == "__main__":
    guest.main(build)
