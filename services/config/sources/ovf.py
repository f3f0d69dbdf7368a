"""Parses the OVF environment, `ovf-env.xml`, of VMware and Azure.

VMware provides it on a CD labelled `OVF ENV` or in `guestinfo.ovfEnv`, with properties that are
named like `guestinfo` variables. Azure uses its own section, and attaches the CD only on the first
boot.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from xml.etree import ElementTree

from services.config.sources.decoding import from_base64
from services.config.sources.metadata import Metadata, valid_hostname, valid_keys

FILE = "ovf-env.xml"
_ATTRIBUTE = re.compile(r"""\s+(?:[\w.-]+:)?(?P<name>[\w.-]+)\s*=\s*(?P<quoted>"[^"]*"|'[^']*')""")
_PROPERTY = re.compile(rf"<(?:[\w.-]+:)?Property(?:{_ATTRIBUTE.pattern})+")
"""The start tag of a property: `<Property oe:key="guestinfo.hostname" oe:value="a"`."""


def properties(environment: bytes | None, notes: list[str]) -> dict[str, str]:
    """Return this VM's properties.

    `Entity` sections describe other VMs of a vApp and are ignored.
    """
    root = _root(environment, notes)
    if root is None:
        return {}
    result = {}
    for element in root.iterfind("{*}PropertySection/{*}Property"):
        values = {_name(name): value for name, value in element.items()}
        result[values.get("key", "")] = values.get("value", "")
    return result


def variable(properties: Mapping[str, str]) -> Callable[[str], str]:
    """Return a `guestinfo` lookup for properties, also accepting cloud-init's unprefixed names."""
    aliases = {"userdata": "user-data"}

    def value(name: str) -> str:
        if name == "userdata.encoding" and properties.get("user-data"):
            return "base64"  # cloud-init's property always has this encoding.
        prefixed = properties.get(f"guestinfo.{name}", "")
        return prefixed or properties.get(aliases.get(name, name), "")

    return value


def with_properties(environment: str, values: Mapping[str, str]) -> str:
    """Return the environment with new values for those of the properties that it has."""

    def replaced(element: re.Match[str]) -> str:
        tag = element[0]
        attributes = {match["name"]: match for match in _ATTRIBUTE.finditer(tag)}
        key = attributes.get("key")
        value = attributes.get("value")
        if not key or not value:
            return tag
        name = key["quoted"][1:-1]
        if name not in values:
            return tag
        start, end = value.span("quoted")
        return f'{tag[:start]}"{values[name]}"{tag[end:]}'

    return _PROPERTY.sub(replaced, environment)


def azure(environment: bytes | None) -> Metadata:
    """Read the hostname, `--custom-data` and inline SSH keys from Azure's OVF environment."""
    notes: list[str] = []
    root = _root(environment, notes)
    values = {}
    keys = []
    for element in root.iter() if root is not None else ():
        value = (element.text or "").strip()
        if _name(element.tag) == "Value":  # the text of a <PublicKey>
            keys.append(value)
        values[_name(element.tag)] = value
    data = values.get("CustomData") or values.get("UserData")
    return Metadata(
        platform="azure",
        user_data=from_base64(data, notes) if data else None,
        first_boot_only=bool(data),
        hostname=valid_hostname(values.get("HostName", "")),
        keys=valid_keys(keys)[0],
        notes=tuple(notes),
    )


def _root(environment: bytes | None, notes: list[str]) -> ElementTree.Element | None:
    if not environment or not environment.strip():
        return None
    try:
        return ElementTree.fromstring(environment.strip(b"\0 \r\n"))
    except ElementTree.ParseError as error:
        notes.append(f"the OVF environment is not valid XML: {error}")
        return None


def _name(tag: str) -> str:
    """Strip the XML namespace, which differs between hypervisors."""
    return tag.rpartition("}")[2]
