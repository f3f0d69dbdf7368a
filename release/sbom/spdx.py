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
        own = ids[component]
        packages.append(_package(component, own))
        if component.role is Role.TOOL:
            relations.append(_relation(own, "DEV_TOOL_OF", root))
        else:
            relations.append(_relation(root, "CONTAINS", own))
        for name in component.depends:
            relations.append(_relation(own, "DEPENDS_ON", named[name]))
        for source in component.links:
            relations.append(_relation(own, "STATIC_LINK", linked[source]))
        for file in component.files:
            identifier = f"SPDXRef-File-{hashlib.sha256(file.path.encode()).hexdigest()[:24]}"
            files.append(
                {
                    "SPDXID": identifier,
                    "fileName": f"./{file.path}",
                    "checksums": [
                        {"algorithm": "SHA1", "checksumValue": file.sha1},
                        {"algorithm": "SHA256", "checksumValue": file.sha256},
                    ],
                    "copyrightText": _NOASSERTION,
                    "licenseConcluded": _NOASSERTION,
                }
            )
            relations.append(_relation(own, "CONTAINS", identifier))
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


def _package(component: Component, identifier: str) -> dict[str, object]:
    found: dict[str, object] = {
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
        found["summary"] = component.summary
    if component.role is Role.DISTRIBUTION:
        found["primaryPackagePurpose"] = "OPERATING_SYSTEM"
    if component.role is Role.IMAGE:
        found["primaryPackagePurpose"] = "CONTAINER"
    if component.source is not None:
        # Trivy matches vulnerabilities by source package. It parses this exact wording and ignores
        # the purl's `upstream` qualifier.
        found["sourceInfo"] = f"built package from: {' '.join(component.source)}"
    if component.homepage:
        found["homepage"] = component.homepage
    if component.hashes and component.is_python:
        found["comment"] = "SHA-256 of its wheels: " + ", ".join(component.hashes)
    elif component.hashes:
        found["checksums"] = [
            {"algorithm": "SHA256", "checksumValue": value} for value in component.hashes
        ]
    if component.purl:
        reference = {
            "referenceCategory": "PACKAGE-MANAGER",
            "referenceType": "purl",
            "referenceLocator": component.purl,
        }
        found["externalRefs"] = [reference]
    if component.files:
        sums = "".join(sorted(file.sha1 for file in component.files))
        code = hashlib.sha1(sums.encode(), usedforsecurity=False).hexdigest()
        found["packageVerificationCode"] = {"packageVerificationCodeValue": code}
        found["licenseInfoFromFiles"] = [_NOASSERTION]
    return found


def _identifier(component: Component) -> str:
    if component.role is Role.DISTRIBUTION:
        # Trivy recognises the distribution by this prefix.
        return f"SPDXRef-OperatingSystem-{_ID.sub('-', component.name)}"
    name = _ID.sub("-", f"{component.role.value}-{component.name}").strip("-")
    whole = f"{component.role} {component.name} {component.version}"
    digest = hashlib.sha256(whole.encode()).hexdigest()[:8]
    return f"SPDXRef-{name}-{digest}"


def _relation(one: str, kind: str, other: str) -> dict[str, str]:
    return {"spdxElementId": one, "relationshipType": kind, "relatedSpdxElement": other}


def _supplier(text: str) -> str:
    if match := _PERSON.fullmatch(text):
        return f"Organization: {match[1].replace('(', '').replace(')', '')} ({match[2]})"
    return _organization(text) if text else _NOASSERTION


def _organization(name: str) -> str:
    """Format an organisation. Add "()" if the name's parentheses would parse as an email."""
    return f"Organization: {name}{' ()' if name.endswith(')') else ''}"
