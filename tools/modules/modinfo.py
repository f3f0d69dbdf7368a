"""Read what a brand's module says about itself in its .modinfo section."""

from __future__ import annotations

import io
from dataclasses import dataclass

from elftools.common.exceptions import ELFError
from elftools.elf.elffile import ELFFile

from tools.image.rootfs.modules import Needs, name_of, read_needs
from tools.module_settings import Driver
from tools.modules.errors import ModuleError


@dataclass(frozen=True, slots=True)
class Module:
    """A compiled module.

    Attributes:
        own_name: its name once it is loaded. A dkms.conf may give the file another name.
        kernel: the release of the kernel that it was compiled for.
        aliases: patterns for the devices and features that make udev or the kernel load it.
    """

    driver: Driver
    path: str
    own_name: str
    kernel: str
    needs: Needs
    aliases: tuple[str, ...] = ()
    version: str = ""

    @property
    def name(self) -> str:
        """The name by which modprobe finds the module."""
        return name_of(self.path)


def read(driver: Driver, path: str, data: bytes) -> Module:
    """Describe the module file at `path` in the image. Raises ModuleError if it is no module."""
    try:
        section = ELFFile(io.BytesIO(data)).get_section_by_name(".modinfo")
    except ELFError:
        section = None
    if section is None:
        raise ModuleError(f"{driver.name}: {name_of(path)}.ko is not a kernel module")
    rows = [each.partition("=") for each in section.data().decode("utf-8", "replace").split("\0")]
    fields = {key: value for key, _, value in rows}
    return Module(
        driver=driver,
        path=path,
        own_name=fields.get("name", name_of(path)),
        kernel=fields.get("vermagic", "").partition(" ")[0],
        needs=read_needs(data),
        aliases=tuple(value for key, _, value in rows if key == "alias"),
        version=fields.get("version", ""),
    )
