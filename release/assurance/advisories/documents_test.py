import json
from dataclasses import replace
from xml.etree import ElementTree

import pytest

from release.assurance.advisories import atom, csaf, names, openvex
from release.assurance.advisories.statements import drafts
from release.assurance.advisories.testkit import HOSTILE, brand, finding, report
from release.assurance.audit.model import AuditError, Basis, Severity, Status
from release.repository.testkit_large_channel import offer
from release.testkit import DAY, NOW, ONE, TWO
from services.lib.trust import vulnerabilities

A, B, C, D, E = (f"CVE-2026-100{number}" for number in range(5))
ATOM = {"a": "http://www.w3.org/2005/Atom", "x": "http://www.w3.org/1999/xhtml"}
UNBUILT = {"basis": Basis.BUILD, "justification": "vulnerable_code_not_present", "evidence": "No"}
OLD = (
    finding(A, Status.FIXABLE, fixed_version="1.1-1", severity=Severity.LOW),
    finding(B, Status.NOT_AFFECTED, "linux", **UNBUILT),
    finding(C, Status.FIXED),
    finding(D, source="runc", part="docker", summary=HOSTILE * 99, severity=Severity.HIGH),
    finding("TEMP-0000000-ABCDEF", undetermined=True),
)
NEW = (finding(A, Status.FIXED), *OLD[1:])


def both():
    return drafts([report(ONE, OLD, NOW - DAY), report(TWO, NEW, NOW - DAY)], NOW)


def test_openvex_has_what_scanners_cannot_know_and_what_a_release_has_fixed():
    old, new = (openvex.document(brand(), each, 1, NOW)["statements"] for each in both())
    assert [(each["vulnerability"]["name"], each["status"]) for each in old] == [
        (A, "affected"),
        (B, "not_affected"),
        (D, "affected"),
        ("TEMP-0000000-ABCDEF", "under_investigation"),
    ]
    assert str(TWO) in old[0]["action_statement"] and "no fix" in old[2]["action_statement"]
    assert old[1]["justification"] == "vulnerable_code_not_present"
    assert old[1]["products"] == [{"@id": OLD[1].binaries[0].purl}]
    assert new[0]["status"] == "fixed"


def test_a_package_with_two_copies_of_some_code_gets_the_worse_status_only():
    code = "pkg:deb/debian/runc@1.0-1?arch=source"
    linked = replace(
        finding(A),
        source="runc",
        binaries=(replace(OLD[1].binaries[0], static=True, code_purl=code),),
    )
    (draft,) = drafts([report(ONE, [replace(OLD[1], id=A), linked], NOW)], NOW)
    (statement,) = draft.statements
    assert [each.purl for each in statement.products] == [OLD[1].binaries[0].purl, code]
    assert (statement.verdict, statement.reason) == (
        "affected",
        "The code of runc is linked into linux.",
    )


def test_csaf_has_what_the_vex_profile_requires():
    document = csaf.document(brand(), both()[0], ["2026-01-01T00:00:00Z"] * 2)
    assert names.csaf(document["document"]["tracking"]["id"]) == "strake-324_0_0-default.json"
    defined = {each["product_id"] for each in document["product_tree"]["full_product_names"]}
    fixable, cleared, unfixed, other = document["vulnerabilities"]
    for each in document["vulnerabilities"]:
        assert each["notes"] and all(set(ids) <= defined for ids in each["product_status"].values())
    assert cleared["flags"][0]["product_ids"] == cleared["product_status"]["known_not_affected"]
    assert [each["remediations"][0]["category"] for each in (fixable, unfixed)] == [
        "vendor_fix",
        "none_available",
    ]
    assert unfixed["notes"][0]["text"].startswith(r"\<script\>")
    assert "cve" not in other and other["ids"]
    (empty,) = drafts([report(ONE, [], NOW)], NOW)
    assert csaf.document(brand(), empty, ["x"])["document"]["category"] == "csaf_base"


def test_the_atom_feed_says_what_is_new_and_what_is_fixed_as_text():
    releases = [(offer(d.version, NOW + DAY), {"default": d.assessment}) for d in both()[::-1]]
    feed = ElementTree.fromstring(atom.render(brand(), "alpha", releases, NOW))
    entries = {
        each.findtext("a:title", "", ATOM): [item.text for item in each.iterfind(".//x:li", ATOM)]
        for each in feed.iterfind("a:entry", ATOM)
    }
    assert entries.pop(f"Strake {TWO} fixes 1 known vulnerability") == [f"{A} (openssl, low)."]
    assert entries.pop(f"Strake {ONE} has 3 known vulnerabilities") == []
    ((worst, _, fixed),) = entries.values()
    assert worst.startswith(f"{D} (runc, high, only in docker): <script>") and worst.isprintable()
    assert worst.endswith(f"Open in {TWO}.") and fixed.endswith(f"before {TWO} have it.")


def test_the_list_for_machines_stays_small():
    cleared = [finding(f"CVE-2025-{n * 3:05}", Status.FIXED) for n in range(20_000)]
    open_ = [finding(f"CVE-2026-{n:05}", summary=f"{n**9} " * 50) for n in range(500)]
    (draft,) = drafts([report(ONE, [*cleared, *open_], NOW)], NOW)
    packed = draft.assessment.encode()
    assert len(packed) < 50_000 and len(draft.statements) == 500
    assert vulnerabilities.decode(packed, "list") == draft.assessment
    assert len(json.dumps(openvex.document(brand(), draft, 1, NOW))) < 1_000_000


def test_an_id_that_readers_would_refuse_stops_the_publication():
    with pytest.raises(AuditError, match="not a vulnerability's ID"):
        drafts([report(ONE, [finding("CVE-2026-1 <b>")], NOW)], NOW)
