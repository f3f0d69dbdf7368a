"""Render statements as OpenVEX 0.2.0.

The products are the binary packages, and not the release: grype and trivy ignore a statement about
a subcomponent when they scan an SBOM. A document is therefore true only for its release and flavor.
"""

import datetime

from release.assurance.advisories import names
from release.assurance.advisories.statements import Draft, Statement, Verdict
from services.lib.text.times import rfc3339
from tools.brand import Brand


def document(
    brand: Brand, draft: Draft, revision: int, now: datetime.datetime
) -> dict[str, object]:
    """Return the document about one flavor of a release."""
    identifier = names.document_id(brand.id, draft.version, draft.flavor)
    return {
        "@context": "https://openvex.dev/ns/v0.2.0",
        "@id": f"{brand.urls.home.rstrip('/')}/vex/{identifier}",
        "author": brand.vendor,
        "role": "Supplier",
        "timestamp": rfc3339(now),
        "version": revision,
        "statements": [_statement(each) for each in draft.statements],
    }


def _statement(statement: Statement) -> dict[str, object]:
    described = {"description": statement.summary} if statement.summary else {}
    found: dict[str, object] = {
        "vulnerability": {"name": statement.id, **described},
        "products": [{"@id": each.purl} for each in statement.products],
        "status": statement.verdict,
    }
    if statement.verdict is Verdict.NOT_AFFECTED:
        found |= {"justification": statement.justification, "impact_statement": statement.reason}
    else:
        found["status_notes"] = statement.reason
    if statement.verdict is Verdict.AFFECTED:
        found["action_statement"] = statement.action
    return {key: value for key, value in found.items() if value}
