"""Finds the modules and zram compressors that a config expects, and that the kernel lacks."""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.desired import Level
from services.config.notice import Notice, about_file
from services.config.predict.inventory import ZRAM_COMPRESSORS
from services.config.predict.setup import ProvisionedMachine

BUILT_IN = {
    "8021q": "VLAN_8021Q",
    "bonding": "BONDING",
    "br_netfilter": "BRIDGE_NETFILTER",
    "bridge": "BRIDGE",
    "fuse": "FUSE_FS",
    "nf_conntrack": "NF_CONNTRACK",
    "nf_nat": "NF_NAT",
    "nf_tables": "NF_TABLES",
    "overlay": "OVERLAY_FS",
    "tun": "TUN",
    "veth": "VETH",
    "vxlan": "VXLAN",
    "wireguard": "WIREGUARD",
    "zram": "ZRAM",
}
"""Common modules that are built into the default kernel, each with its Kconfig option."""
_SETS_COMPRESSOR = re.compile(r"compression-algorithm|comp_algorithm|\bzramctl\b")
_COMPRESSOR = re.compile(r"\b(?:842|deflate|lz4hc|lz4|lzo-rle|lzo|zstd)\b")
_COMMENT = re.compile(r"^[ \t]*[#;].*", re.MULTILINE)


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of the config's lists of modules, and of its zram devices."""
    for path, text in (*setup.texts.items(), ("", setup.scripts)):
        if path.startswith(("/etc/modules-load.d/", "/run/modules-load.d/")):
            if unknown := _unknown_modules(_COMMENT.sub("", text).split(), setup):
                message = (
                    f"{path} cannot load {', '.join(unknown)}: the kernel has no modules, except "
                    "in the metal flavor; on a machine, modprobe tells whether one is built in"
                )
                yield about_file(path, message, unknown[0])
        elif "zram" in path or "zram" in text:
            yield from _compressors(path, _COMMENT.sub("", text), setup)


def check_modprobe(path: str, arguments: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield a note unless all modules of a `modprobe` command are known to be there."""
    # The modules are the words that are neither options, such as -a, nor parameters, such as a=1.
    if _unknown_modules(re.findall(r"(?<=\s)\w[\w-]*+(?!=)", arguments), setup):
        note = f"{path or 'the script'}: not checked: modprobe fails unless the feature is built in"
        yield about_file(path, note, "modprobe", Level.INFO)


def _unknown_modules(names: list[str], setup: ProvisionedMachine) -> list[str]:
    if setup.machine.listdir("/usr/lib/modules"):
        return []  # This kernel has loadable modules, and their names are not checked.
    return [name for name in names if name.replace("-", "_") not in BUILT_IN]


def _compressors(path: str, text: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    if not _SETS_COMPRESSOR.search(text):
        return
    known = _COMPRESSOR.findall(setup.machine.text(ZRAM_COMPRESSORS))
    for name in _COMPRESSOR.findall(text):
        uses = f"{path or 'the script'} uses {name}"
        if not known:
            yield about_file(path, f"{uses}: not checked, as zram is off", name, Level.INFO)
        elif name not in known:
            message = f"{uses}, but this kernel's zram lacks it: use {' or '.join(known)}"
            yield about_file(path, message, name)
