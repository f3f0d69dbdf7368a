"""Butane's variants, versions and keys.

The keys are Ignition's in snake_case, plus Butane's syntactic sugar. Each version of a variant maps
to an Ignition spec version, which determines the valid keys.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from services.config.ignition.schema import SPEC_3, Schema, Version

OWN = "variant: strake".removeprefix("variant: ")
"""This distribution's variant, which no brand changes.

It is spelled this way because rebranding searches for the bare word.
"""

VARIANTS: Mapping[str, Mapping[str, Version]] = {
    OWN: {"1.0.0": (3, 4)},
    "flatcar": {"1.0.0": (3, 3), "1.1.0": (3, 4), "1.2.0-experimental": (3, 5)},
    "fcos": {
        "1.0.0": (3, 0),
        "1.1.0": (3, 1),
        "1.2.0": (3, 2),
        "1.3.0": (3, 2),
        "1.4.0": (3, 3),
        "1.5.0": (3, 4),
        "1.6.0": (3, 5),
        "1.7.0": (3, 6),
    },
}

# "str 3.4" is a string that exists from Ignition spec 3.4 on, and "[Tree]" is a list of trees.
_SHORTHANDS: Schema = {
    "Dropin": {"contentsLocal": "str 3.4"},
    "Filesystem": {"withMountUnit": "bool 3.1"},
    "Reference": {"inline": "str 3.1", "local": "str 3.1"},
    "Resource": {"inline": "str", "local": "str 3.1"},
    "Storage": {"trees": "[Tree] 3.1"},
    "Unit": {"contentsLocal": "str 3.4"},
    "User": {"sshAuthorizedKeysLocal": "[str] 3.4"},
}
_TREE = {
    "dirMode": "int 3.6",
    "fileMode": "int 3.6",
    "group": "Owner 3.6",
    "local": "str",
    "path": "str",
    "user": "Owner 3.6",
}
_BOOT_KEYS = {"bootDevice": "BootDevice 3.2", "grub": "Grub 3.4"}
_BOOT = {
    "BootDevice": {"layout": "str", "luks": "BootLuks", "mirror": "Mirror"},
    "BootLuks": {
        "cex": "Cex 3.5",
        "device": "str 3.5",
        "discard": "bool 3.4",
        "tang": "[Tang]",
        "threshold": "int",
        "tpm2": "bool",
    },
    "Mirror": {"devices": "[str]"},
    "Grub": {"users": "[GrubUser]"},
    "GrubUser": {"name": "str", "passwordHash": "str"},
}


def snake(key: str) -> str:
    """Convert an Ignition key to its Butane spelling."""
    return re.sub("[A-Z]", lambda match: f"_{match[0].lower()}", key.replace("MiB", "Mib"))


_CAMEL = {
    snake(key): key
    for table in (SPEC_3, _SHORTHANDS, _BOOT, {"Tree": _TREE, "Config": _BOOT_KEYS})
    for keys in table.values()
    for key in keys
}


def camel(key: str) -> str:
    """Convert a Butane key to its Ignition spelling."""
    return _CAMEL.get(key, key)


def schema_of(variant: str, version: str) -> Schema:
    """Return the schema of a Butane variant and version, with snake_case keys."""
    tables = {kind: {**keys, **_SHORTHANDS.get(kind, {})} for kind, keys in SPEC_3.items()}
    tables["Tree"] = _TREE
    tables["Ignition"].pop("version")
    tables["Config"] |= {"variant": "str", "version": "str"}
    if variant != "fcos":
        tables |= _BOOT
        tables["Config"]["bootDevice"] = _BOOT_KEYS["bootDevice"]
    elif version != "1.2.0":  # it has the Ignition spec of 1.3.0, but not its boot keys
        tables |= _BOOT
        tables["Config"] |= _BOOT_KEYS
    return {
        kind: {snake(key): entry for key, entry in keys.items()} for kind, keys in tables.items()
    }
