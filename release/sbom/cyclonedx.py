"""Render an SBOM as CycloneDX 1.6 JSON (ECMA-424)."""

from __future__ import annotations

import datetime
import hashlib
import json
import re
from collections.abc import Iterator
from typing import Any
from uuid import UUID

from release.sbom.model import Bom, Component, Role
from services.lib.text.times import rfc3339

SOURCE_NAME = "aquasecurity:trivy:SrcName"
SOURCE_VERSION = "aquasecurity:trivy:SrcVersion"
LISTS_STATIC = "sbom:static-code"
"""The document's property which says that it lists statically linked code. Audits look for it."""

_DRIVER_FILE = re.compile(r"usr/lib/modules/[^/]+/updates/([^/]+)/.+")
"""Matches a file of a brand's driver, and captures the driver's name."""
_TYPES = {
    Role.STATIC: "library",
    Role.DISTRIBUTION: "operating-system",
    Role.PACKAGE: "library",
    Role.WHEEL: "library",
    Role.KERNEL: "application",
    Role.OWN: "application",
    Role.IMAGE: "container",
    Role.TOOL: "library",
}


def render(bom: Bom) -> str:
    """Return the CycloneDX document.

    Scanners choose their vulnerability database by the component of type operating-system. Only the
    Debian distribution may therefore have that type, not the release or its kernel.
    """
    refs = {c: f"{c.role.value}/{c.name}@{c.version}" for c in bom.components}
    root = f"release/{bom.id}"
    dependencies = _dependencies(bom, root, refs)
    when = datetime.datetime.fromtimestamp(bom.created, datetime.UTC)
    document: dict[str, object] = {
        "$schema": "http://cyclonedx.org/schema/bom-1.6.schema.json",
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {
            "timestamp": rfc3339(when),
            "component": {
                "type": "application",
                "bom-ref": root,
                "name": bom.id,
                "version": bom.version,
                "description": bom.name,
                "supplier": {"name": bom.vendor, "url": [bom.home]},
            },
            "properties": [{"name": LISTS_STATIC, "value": "as the packages declare it"}],
        },
        "components": [_component(component, refs[component]) for component in bom.components],
        "dependencies": dependencies,
    }
    content = hashlib.sha256(json.dumps(document, sort_keys=True).encode()).digest()
    document["serialNumber"] = f"urn:uuid:{UUID(bytes=content[:16], version=4)}"
    return json.dumps(document, indent=1, sort_keys=True, ensure_ascii=False) + "\n"


def drivers(component: Any) -> dict[str, list[str]]:
    """Return the brand's drivers in a rendered component, with the digests of their modules."""
    digests: dict[str, list[str]] = {}
    for file in component.get("components", ()):
        if match := _DRIVER_FILE.fullmatch(file["name"]):
            digests.setdefault(match[1], []).append(file["hashes"][0]["content"])
    return digests


def _dependencies(bom: Bom, root: str, refs: dict[Component, str]) -> list[dict[str, object]]:
    """Return what the release, and each component that it ships, depends on."""
    named = {name: refs[component] for name, component in bom.named().items()}
    linked = {source: refs[component] for source, component in bom.linked().items()}
    shipped = [component for component in bom.components if component.role is not Role.TOOL]
    direct = [refs[component] for component in shipped if component.role is not Role.STATIC]
    dependencies: list[dict[str, object]] = [{"ref": root, "dependsOn": direct}]
    for component in shipped:
        needed = [named[name] for name in component.depends]
        needed += [linked[source] for source in component.links]
        dependencies.append({"ref": refs[component], "dependsOn": sorted(needed)})
    return dependencies


def _component(component: Component, ref: str) -> dict[str, object]:
    fields: dict[str, object] = {
        "type": _TYPES[component.role],
        "bom-ref": ref,
        "name": component.name,
        "version": component.version,
        "scope": "excluded" if component.role is Role.TOOL else "required",
    }
    if component.summary:
        fields["description"] = component.summary
    if component.supplier:
        fields["supplier"] = {"name": component.supplier}
    if component.licence:
        fields["licenses"] = [{"expression": component.licence}]
    if component.copyright:
        fields["copyright"] = component.copyright
    if component.purl:
        fields["purl"] = component.purl
    if component.hashes and not component.is_python:
        fields["hashes"] = [{"alg": "SHA-256", "content": value} for value in component.hashes]
    if properties := list(_properties(component)):
        fields["properties"] = [{"name": name, "value": value} for name, value in properties]
    if component.homepage:
        fields["externalReferences"] = [{"type": "website", "url": component.homepage}]
    if component.files:
        fields["components"] = [
            {
                "type": "file",
                "bom-ref": f"file/{file.path}",
                "name": file.path,
                "hashes": [{"alg": "SHA-256", "content": file.sha256}],
            }
            for file in component.files
        ]
    return fields


def _properties(component: Component) -> Iterator[tuple[str, str]]:
    if component.is_python:
        yield from (("wheel:sha256", value) for value in component.hashes)
    if component.source is not None:
        # Trivy matches vulnerabilities by source package. It reads these properties and ignores the
        # purl's `upstream` qualifier.
        yield from zip((SOURCE_NAME, SOURCE_VERSION), component.source, strict=True)
