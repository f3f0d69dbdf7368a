"""The OVF environment: properties that a hypervisor or Azure writes into `ovf-env.xml`.

VMware gives it on a CD labelled `OVF ENV` or as `guestinfo.ovfEnv`; the properties have the names
that `guestinfo` takes. Azure's has a section of its own, and the CD is there at the first start.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from xml.etree import ElementTree

from services.config.sources.decoding import from_base64
from services.config.sources.metadata import Metadata, host_name, valid_keys

FILE = "ovf-env.xml"


def properties(environment: bytes | None, notes: list[str]) -> dict[str, str]:
    """Keys with their values. `Entity` sections are those of the other machines of a vApp."""
    root = _root(environment, notes)
    found = {}
    for element in root.iterfind("{*}PropertySection/{*}Property") if root is not None else ():
        values = {_name(name): value for name, value in element.items()}
        found[values.get("key", "")] = values.get("value", "")
    return found


def variable(properties: Mapping[str, str]) -> Callable[[str], str]:
    """Properties as variables of `guestinfo`. cloud-init has names without that word."""
    others = {"userdata": "user-data"}

    def value(name: str) -> str:
        if name == "userdata.encoding" and properties.get("user-data"):
            return "base64"
        ours = properties.get(f"guestinfo.{name}", "")
        return ours or properties.get(others.get(name, name), "")

    return value


def azure(environment: bytes | None) -> Metadata:
    """The machine's name, `--custom-data`, and keys where they stand as text."""
    notes: list[str] = []
    root = _root(environment, notes)
    values = {}
    keys = []
    for element in root.iter() if root is not None else ():
        value = (element.text or "").strip()
        if _name(element.tag) == "Value":
            keys.append(value)
        values[_name(element.tag)] = value
    data = values.get("CustomData") or values.get("UserData")
    return Metadata(
        platform="azure",
        user_data=from_base64(data, notes) if data else None,
        first_boot_only=bool(data),
        hostname=host_name(values.get("HostName", "")),
        keys=valid_keys(keys)[0],
        notes=tuple(notes),
    )


def _root(environment: bytes | None, notes: list[str]) -> ElementTree.Element | None:
    if not environment or not environment.strip():
        return None
    try:
        return ElementTree.fromstring(environment.strip(b"\0 \r\n"))
    except ElementTree.ParseError as error:
        notes.append(f"the OVF environment is no XML: {error}")
        return None


def _name(tag: str) -> str:
    """Without the name space, which differs from one hypervisor to the next."""
    return tag.rpartition("}")[2]
