"""Render an SBOM as SPDX 2.3 JSON, the revision that follows ISO/IEC 5962."""

from __future__ import annotations

import hashlib
import json
import re

from release.sbom.model import Bom, Component, Role
from services.lib.text.times import rfc3339

_ID = re.compile(r"[^A-Za-z0-9.-]+")
_NOASSERTION = "NOASSERTION"
_PERSON = re.compile(r"(.*?)\s*<([^>]*)>")


def render(bom: Bom) -> str:
    """Return the SPDX document."""
    root = "SPDXRef-Release"
    packages = [_root(bom, root)]
    files = []
    relations = []
    ids = {component: _identifier(component) for component in bom.components}
    named = {name: ids[component] for name, component in bom.named().items()}
    linked = {source: ids[component] for source, component in bom.linked().items()}
    for component in bom.components:
        component_id = ids[component]
        packages.append(_package(component, component_id))
        if component.role is Role.TOOL:
            relations.append(_relation(component_id, "DEV_TOOL_OF", root))
        else:
            relations.append(_relation(root, "CONTAINS", component_id))
        for name in component.depends:
            relations.append(_relation(component_id, "DEPENDS_ON", named[name]))
        for source in component.links:
            relations.append(_relation(component_id, "STATIC_LINK", linked[source]))
        for file in component.files:
            identifier = f"SPDXRef-File-{hashlib.sha256(file.path.encode()).hexdigest()[:24]}"
            files.append(_file(identifier, file.path, file.sha1, file.sha256))
            relations.append(_relation(component_id, "CONTAINS", identifier))
    document = {
        "spdxVersion": "SPDX-2.3",
        "dataLicense": "CC0-1.0",
        "SPDXID": "SPDXRef-DOCUMENT",
        "name": f"{bom.id}-{bom.version}",
        "creationInfo": {
            "created": rfc3339(bom.created),
            "creators": [_organization(bom.vendor), f"Tool: {bom.id}-release-{bom.version}"],
        },
        "documentDescribes": [root],
        "packages": packages,
        "files": files,
        "relationships": relations,
        "hasExtractedLicensingInfos": [
            {"licenseId": name, "extractedText": text} for name, text in sorted(bom.texts.items())
        ],
    }
    content = hashlib.sha256(json.dumps(document, sort_keys=True).encode()).hexdigest()
    document["documentNamespace"] = f"{bom.home}/spdx/{bom.id}-{bom.version}-{content}"
    return json.dumps(document, indent=1, sort_keys=True, ensure_ascii=False) + "\n"


def _root(bom: Bom, identifier: str) -> dict[str, object]:
    return {
        "SPDXID": identifier,
        "name": bom.name,
        "versionInfo": bom.version,
        "supplier": _organization(bom.vendor),
        "downloadLocation": _NOASSERTION,
        "homepage": bom.home,
        "filesAnalyzed": False,
        "primaryPackagePurpose": "OPERATING_SYSTEM",
        "copyrightText": _NOASSERTION,
        "licenseConcluded": _NOASSERTION,
        "licenseDeclared": _NOASSERTION,
    }


def _file(identifier: str, path: str, sha1: str, sha256: str) -> dict[str, object]:
    return {
        "SPDXID": identifier,
        "fileName": f"./{path}",
        "checksums": [
            {"algorithm": "SHA1", "checksumValue": sha1},
            {"algorithm": "SHA256", "checksumValue": sha256},
        ],
        "copyrightText": _NOASSERTION,
        "licenseConcluded": _NOASSERTION,
    }


def _package(component: Component, identifier: str) -> dict[str, object]:
    fields: dict[str, object] = {
        "SPDXID": identifier,
        "name": component.name,
        "versionInfo": component.version,
        "supplier": _supplier(component.supplier),
        "downloadLocation": _NOASSERTION,
        "filesAnalyzed": bool(component.files),
        "copyrightText": component.copyright or _NOASSERTION,
        "licenseConcluded": _NOASSERTION,
        "licenseDeclared": component.licence or _NOASSERTION,
    }
    if component.summary:
        fields["summary"] = component.summary
    if component.role is Role.DISTRIBUTION:
        fields["primaryPackagePurpose"] = "OPERATING_SYSTEM"
    if component.role is Role.IMAGE:
        fields["primaryPackagePurpose"] = "CONTAINER"
    if component.source is not None:
        # Trivy matches vulnerabilities by source package. It parses this exact wording and ignores
        # the purl's `upstream` qualifier.
        fields["sourceInfo"] = f"built package from: {' '.join(component.source)}"
    if component.homepage:
        fields["homepage"] = component.homepage
    if component.hashes and component.is_python:
        fields["comment"] = "SHA-256 of its wheels: " + ", ".join(component.hashes)
    elif component.hashes:
        fields["checksums"] = [
            {"algorithm": "SHA256", "checksumValue": value} for value in component.hashes
        ]
    if component.purl:
        reference = {
            "referenceCategory": "PACKAGE-MANAGER",
            "referenceType": "purl",
            "referenceLocator": component.purl,
        }
        fields["externalRefs"] = [reference]
    if component.files:
        sums = "".join(sorted(file.sha1 for file in component.files))
        code = hashlib.sha1(sums.encode(), usedforsecurity=False).hexdigest()
        fields["packageVerificationCode"] = {"packageVerificationCodeValue": code}
        fields["licenseInfoFromFiles"] = [_NOASSERTION]
    return fields


def _identifier(component: Component) -> str:
    if component.role is Role.DISTRIBUTION:
        # Trivy recognises the distribution by this prefix.
        return f"SPDXRef-OperatingSystem-{_ID.sub('-', component.name)}"
    name = _ID.sub("-", f"{component.role.value}-{component.name}").strip("-")
    whole = f"{component.role} {component.name} {component.version}"
    digest = hashlib.sha256(whole.encode()).hexdigest()[:8]
    return f"SPDXRef-{name}-{digest}"


def _relation(element: str, kind: str, related: str) -> dict[str, str]:
    return {"spdxElementId": element, "relationshipType": kind, "relatedSpdxElement": related}


def _supplier(text: str) -> str:
    if match := _PERSON.fullmatch(text):
        name, email = match.groups()
        return f"Organization: {name.replace('(', '').replace(')', '')} ({email})"
    return _organization(text) if text else _NOASSERTION


def _organization(name: str) -> str:
    """Format an organisation. Add "()" if the name's parentheses would parse as an email."""
    return f"Organization: {name}{' ()' if name.endswith(')') else ''}"
