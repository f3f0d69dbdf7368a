"""The files of a brand with three drivers: a source directory, a dkms.conf and Debian's package."""

from pathlib import Path

IN_IMAGE, IN_EXTENSION, FROM_DEBIAN = "acme_hello", "acme_device", "acpi_call"
"""The modules. The first is loaded at boot, the second for a device, and the third on demand."""
EXTENSION = "devices"
PACKAGE = "acpi-call-dkms"

_SETTINGS = f"""
[[kernel_module]]
name = "hello"
load = ["{IN_IMAGE}"]
licence = "GPL-2.0-only"

[[kernel_module]]
name = "device"
extension = "{EXTENSION}"

[[kernel_module]]
name = "acpi-call"
package = "{PACKAGE}"
extension = "{EXTENSION}"
"""
_MODULE = """\
#include <linux/module.h>

static char *edition = "%s";
module_param(edition, charp, 0444);
MODULE_DESCRIPTION("Reports its edition");
MODULE_LICENSE("GPL");
"""
_FOR_A_HOST_BRIDGE = 'MODULE_ALIAS("pci:v*d*sv*sd*bc06sc00i*");\n'
_DKMS_CONF = f"""\
PACKAGE_NAME=acme-device
PACKAGE_VERSION=1.0
BUILT_MODULE_NAME[0]={IN_EXTENSION}
DEST_MODULE_LOCATION[0]=/extra
"""


def write(directory: Path, edition: str) -> None:
    """Add the drivers to a brand. Its own two show `edition` in /sys/module/NAME/parameters."""
    files = {
        "hello/Kbuild": f"obj-m := {IN_IMAGE}.o\n",
        f"hello/{IN_IMAGE}.c": _MODULE % edition,
        "device/dkms.conf": _DKMS_CONF,
        "device/Makefile": f"obj-m := {IN_EXTENSION}.o\n",
        f"device/{IN_EXTENSION}.c": _MODULE % edition + _FOR_A_HOST_BRIDGE,
    }
    for name, text in files.items():
        (directory / "modules" / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / "modules" / name).write_text(text, "utf-8")
    path = directory / "brand.toml"
    settings = path.read_text("utf-8")
    path.write_text(settings.removesuffix(_SETTINGS) + _SETTINGS, "utf-8")
