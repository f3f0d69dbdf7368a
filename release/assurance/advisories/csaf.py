"""Render statements as CSAF 2.0 with its VEX profile, and the files that lead to the documents.

CSAF is OASIS's JSON format for security advisories. A VEX document says which products each
vulnerability affects, and a ROLIE feed lists the documents.
"""

import datetime
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby

from release import markdown
from release.assurance.advisories import names
from release.assurance.advisories.statements import Draft, Statement, Verdict
from services.lib.release import variants
from services.lib.text.times import rfc3339
from tools.brand import Brand

_CVE = re.compile(r"CVE-[0-9]{4}-[0-9]{4,}")
_SCHEMA = "https://docs.oasis-open.org/csaf/csaf/v2.0/csaf_json_schema.json"
_STATUSES = {
    Verdict.AFFECTED: "known_affected",
    Verdict.UNDER_INVESTIGATION: "under_investigation",
    Verdict.NOT_AFFECTED: "known_not_affected",
    Verdict.FIXED: "fixed",
}


@dataclass(frozen=True, slots=True)
class FeedEntry:
    """A document in the ROLIE feed, with the times of its first and its current revision."""

    id: str
    title: str
    published: str
    updated: str


def title(brand: Brand, version: object, flavor: str) -> str:
    """Return the title of the document about one flavor of a release."""
    return f"Vulnerabilities of {brand.name} {version}, {variants.named(flavor).title}"


def document(brand: Brand, draft: Draft, revisions: Sequence[str]) -> dict[str, object]:
    """Return the document about one flavor of a release. `revisions` has the time of each one."""
    products = sorted({product for statement in draft.statements for product in statement.products})
    product_ids = {product.purl: f"P{number}" for number, product in enumerate(products, 1)}
    about = "The status of known vulnerabilities in the release's packages, extensions and toolbox."
    history = [
        {"number": str(number), "date": time, "summary": "Updated" if number > 1 else "Published"}
        for number, time in enumerate(revisions, 1)
    ]
    header = {
        # The VEX profile needs at least one vulnerability.
        "category": "csaf_vex" if products else "csaf_base",
        "csaf_version": "2.0",
        "distribution": {"tlp": {"label": "WHITE"}},
        "lang": "en",
        "notes": [
            {"category": "summary", "text": about},
            *(
                {"category": "other", "title": "Not examined", "text": markdown.escape(gap)}
                for gap in draft.assessment.gaps
            ),
        ],
        "publisher": _publisher(brand),
        "title": title(brand, draft.version, draft.flavor),
        "tracking": {
            "id": names.document_id(brand.id, draft.version, draft.flavor),
            "status": "final",
            "version": str(len(revisions)),
            "initial_release_date": revisions[0],
            "current_release_date": revisions[-1],
            "revision_history": history,
        },
    }
    if not products:
        return {"document": header}
    product_names = {
        product_ids[product.purl]: {
            "product_id": product_ids[product.purl],
            "name": f"{product.name} in {brand.name} {draft.version} ({draft.flavor})",
            "product_identification_helper": {"purl": product.purl},
        }
        for product in products
    }
    by_id = groupby(draft.statements, lambda statement: statement.id)
    return {
        "document": header,
        "product_tree": {"full_product_names": list(product_names.values())},
        "vulnerabilities": [
            _vulnerability(name, list(group), product_ids) for name, group in by_id
        ],
    }


def _vulnerability(
    name: str, statements: Sequence[Statement], product_ids: Mapping[str, str]
) -> dict[str, object]:
    """Merge the statements about one vulnerability.

    CSAF wants the justification of "not affected" as a flag, and its reason as a threat of the
    category "impact". The reason for any other verdict becomes a note.
    """
    status: dict[str, list[str]] = {}
    flags = []
    threats = []
    details = {}
    for statement in statements:
        products = [product_ids[product.purl] for product in statement.products]
        status.setdefault(_STATUSES[statement.verdict], []).extend(products)
        scope = {"product_ids": products}
        reason = markdown.escape(statement.reason)
        if statement.verdict is Verdict.NOT_AFFECTED:
            if statement.justification:
                flags.append({"label": statement.justification, **scope})
            if reason:
                threats.append({"category": "impact", "details": reason, **scope})
        elif reason:
            details[reason] = {"category": "details", "text": reason}
    summary = markdown.escape(statements[0].summary) or "The feeds have no description."
    # Debian gives a TEMP- ID to a vulnerability that has no CVE ID.
    system = "Debian Security Tracker" if name.startswith("TEMP-") else "OSV"
    other_id = [{"system_name": system, "text": name}]
    fields: dict[str, object] = {
        **({"cve": name} if _CVE.fullmatch(name) else {"ids": other_id}),
        "notes": [{"category": "description", "text": summary}, *details.values()],
        "product_status": status,
        "flags": flags,
        "threats": threats,
        "remediations": [
            _remediation(statement, product_ids)
            for statement in statements
            if statement.verdict is Verdict.AFFECTED
        ],
    }
    return {key: value for key, value in fields.items() if value}


def _remediation(statement: Statement, product_ids: Mapping[str, str]) -> dict[str, object]:
    return {
        "category": "vendor_fix" if statement.fixed_in else "none_available",
        "details": markdown.escape(statement.action),
        "product_ids": [product_ids[product.purl] for product in statement.products],
    }


def feed(
    brand: Brand, channel: str, entries: Iterable[FeedEntry], now: datetime.datetime
) -> dict[str, object]:
    """Return the ROLIE feed (section 7.1.15) of a channel's documents."""

    def entry(each: FeedEntry) -> dict[str, object]:
        url = _url(brand, channel, names.csaf(each.id))
        return {
            "id": each.id,
            "title": each.title,
            "link": [{"rel": "self", "href": url}],
            "published": each.published,
            "updated": each.updated,
            "content": {"type": "application/json", "src": url},
            "format": {"schema": _SCHEMA, "version": "2.0"},
        }

    content = {
        "id": f"{brand.id}-{channel}-csaf-feed-tlp-white",
        "title": f"{brand.name} {channel}: CSAF feed (TLP:WHITE)",
        "link": [{"rel": "self", "href": _url(brand, channel, names.CSAF_FEED)}],
        "category": [{"scheme": "urn:ietf:params:rolie:category:information-type", "term": "csaf"}],
        "updated": rfc3339(now),
        "entry": [entry(each) for each in entries],
    }
    return {"feed": content}


def provider_metadata(brand: Brand, channel: str, now: datetime.datetime) -> dict[str, object]:
    """Return the file (section 7.1.7) from which CSAF clients find a channel's feed."""
    summary = f"The releases of {brand.name} in the channel {channel}."
    url = _url(brand, channel, names.CSAF_FEED)
    return {
        "canonical_url": _url(brand, channel, names.CSAF_PROVIDER),
        "distributions": [
            {"rolie": {"feeds": [{"summary": summary, "tlp_label": "WHITE", "url": url}]}}
        ],
        "last_updated": rfc3339(now),
        "list_on_CSAF_aggregators": True,
        "metadata_version": "2.0",
        "mirror_on_CSAF_aggregators": True,
        "publisher": _publisher(brand),
        "role": "csaf_provider",
    }


def _publisher(brand: Brand) -> dict[str, str]:
    contact = {"contact_details": brand.security.contact} if brand.security.contact else {}
    return {"category": "vendor", "name": brand.vendor, "namespace": brand.urls.vendor, **contact}


def _url(brand: Brand, channel: str, name: str) -> str:
    return names.fixed_url(brand.channels[channel], channel, name)
