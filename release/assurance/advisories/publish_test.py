import json
import random

import pytest

from release.assurance.advisories import publish as advisories
from release.assurance.advisories import statements
from release.assurance.advisories.testkit import (
    BRAND_DIRECTORY,
    HOSTILE,
    advise,
    brand,
    finding,
    report,
)
from release.assurance.audit.model import Status
from release.assurance.verify import Selection as Releases
from release.assurance.verify import verify
from release.publishing import theme
from release.publishing.export.oci.contents import Selection
from release.publishing.export.oci.run import export
from release.publishing.export.oci.to_directory import DirectoryDestination
from release.publishing.site import publish as site
from release.publishing.site.testkit import parse
from release.repository import RefusedError, Repository, collect_garbage, promote, refresh, withdraw
from release.signing.keys import KeyDirectory
from release.signing.keys.source import generate
from release.testkit import (
    DAY,
    HOUR,
    NOW,
    ONE,
    THREE,
    TWO,
    fail_on_prompt,
    make_repository,
    pinned_root,
    publish,
)
from services.lib import trust
from services.lib.trust import vulnerabilities
from services.lib.trust.layout import ADVISORIES, VULNERABILITIES

A, B, C = (f"CVE-2026-100{number}" for number in range(3))
OPENVEX, CSAF = "strake-324.0.0-default.openvex.json", "strake-324_0_0-default.json"


@pytest.fixture
def repository(tmp_path):
    made = make_repository(tmp_path)
    for version in (ONE, TWO):
        publish(made, tmp_path, version)
    return made


def client(repository, now=NOW, place=None):
    directory = repository.store.directory
    source = trust.Source.at(str(place or directory))
    return trust.session(directory.parent / "cache", pinned_root(repository.keys), source, now)


def files(session, channel, kind):
    return {name: session.read(each) for name, each in session.supplement(channel, kind).items()}


def listed(session, channel):
    """Return the IDs in the list of each release."""
    found = files(session, channel, VULNERABILITIES).items()
    return {name.split("-")[0]: set(vulnerabilities.decode(d, name).by_id) for name, d in found}


def rotated(repository, channel, number, now):
    keys = repository.keys
    (entry,) = (each for each in keys.keyring.keys if channel in each.roles)
    generate(keys.path / f"private/rotated-{number}.pem")
    keyring = keys.path / "keyring.toml"
    keyring.write_text(keyring.read_text().replace(entry.name, f"rotated-{number}"))
    new = KeyDirectory(keys.path, fail_on_prompt)
    new.draft(now)
    new.sign(new.ceremony_keys())
    return Repository(repository.store.directory, new)


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(2))
def test_clients_read_what_was_last_published_whatever_else_happens(repository, tmp_path, seed):
    rng, now = random.Random(seed), NOW
    offered = {"alpha": {ONE, TWO}, "beta": set()}
    expected, revisions = {"alpha": {}, "beta": {}}, {}
    steps = ["advise"] * 4 + ["promote", "withdraw", "rotate", "age", "age"]
    for number, step in enumerate(["advise", *rng.sample(steps, len(steps))]):
        now += HOUR
        if step == "advise":
            channels = [name for name in offered if offered[name] and rng.random() < 0.8]
            ids = {version: set(rng.sample([A, B], rng.randrange(3))) for version in (ONE, TWO)}
            advise(repository, {v: [*map(finding, sorted(ids[v]))] for v in ids}, now, channels)
            for name in channels:
                expected[name] |= {str(version): ids[version] for version in offered[name]}
        elif step == "promote":
            promote(repository, ONE, "alpha", "beta", now)
            offered["beta"].add(ONE)
            expected["beta"] |= {v: i for v, i in expected["alpha"].items() if v == str(ONE)}
        elif step == "withdraw":
            withdraw(repository, TWO, "it is broken", now)
            offered["alpha"].remove(TWO)
        elif step == "rotate":
            repository = rotated(repository, "alpha", number, now)
        elif step == "age":
            now += 70 * DAY
        refresh(repository, now)
        collect_garbage(repository, now)
        with client(repository, now) as session:
            assert {name: listed(session, name) for name in expected} == expected, step
            for name in expected:
                for file, data in files(session, name, ADVISORIES).items():
                    if file.endswith(".openvex.json"):
                        revision = json.loads(data)["version"]
                        before, same = revisions.get((name, file), (0, b""))
                        assert revision > before or data == same
                        revisions[name, file] = revision, data
    with client(repository, now) as session:
        assert verify(session, str(repository.store.directory), Releases(), tmp_path).good


def test_only_a_change_makes_a_revision_and_renewal_leaves_the_channel_alone(repository):
    advise(repository, {ONE: [finding(A)]}, NOW)
    channel = repository.state().roles["alpha"].signed.version
    (same,) = advise(repository, {ONE: [finding(A)]}, NOW + HOUR)
    (new,) = advise(repository, {ONE: [finding(A), finding(B)]}, NOW + DAY)
    assert [(each.revision, each.changed) for each in (same, new)] == [(1, False), (2, True)]
    assert repository.state().roles["alpha"].signed.version == channel
    with client(repository, NOW + DAY) as session:
        tracking = json.loads(session.read(session.find(f"alpha/advisories/{CSAF}")))["document"]
        (packed,) = files(session, "alpha", VULNERABILITIES).values()
    days = ["2026-11-21T12:00:00Z", "2026-11-22T12:00:00Z"]
    assert [each["date"] for each in tracking["tracking"]["revision_history"]] == days
    known = vulnerabilities.decode(packed, "list")
    assert ([known.by_id[name][0].since for name in (A, B)], known.as_of) == (days, NOW + DAY)


def test_older_feeds_do_not_replace_newer_knowledge(repository):
    advise(repository, {ONE: [finding(A)]}, NOW)
    before = set(repository.store.directory.rglob("*"))
    drafts = statements.drafts([report(TWO, [], NOW - DAY), report(ONE, [], NOW - DAY)], NOW)
    with pytest.raises(RefusedError, match="newer than these"):
        advisories.publish(repository, brand(), drafts, ["alpha"], NOW)
    assert set(repository.store.directory.rglob("*")) == before


def test_incomplete_feeds_give_no_all_clear_and_force_is_the_way_back(repository):
    kernel = [finding(f"CVE-2026-80{n}0", source="linux") for n in range(9)]
    others = [finding(f"CVE-2026-70{n}0") for n in range(4)]
    advise(repository, {ONE: [*kernel, *others]}, NOW)
    for left in (kernel, others):
        with pytest.raises(RefusedError, match="do not mention"):
            advise(repository, {ONE: left}, NOW + HOUR)
    decided = [finding(each.id, Status.NOT_AFFECTED, evidence="Unused.") for each in others]
    advise(repository, {ONE: [*kernel[1:], *decided]}, NOW + HOUR)
    drafts = statements.drafts([report(ONE, [finding(A)], NOW - DAY)], NOW + HOUR)
    advisories.publish(repository, brand(), drafts, ["alpha"], NOW + HOUR, force=True)
    with client(repository, NOW + HOUR) as session:
        assert listed(session, "alpha") == {str(ONE): {A}}


def test_damage_is_found_by_verify_spares_a_promotion_and_is_repaired(repository, tmp_path):
    advise(repository, {ONE: [finding(A)]}, NOW)
    next(repository.store.targets.glob(f"alpha/advisories/*.{CSAF}")).write_text("{}")
    promote(repository, ONE, "alpha", "beta", NOW)

    def problems():
        with client(repository) as session:
            found = verify(session, str(repository.store.directory), Releases(), tmp_path)
        return [each.path for each in found.problems]

    assert problems() == [f"alpha/advisories/{CSAF}"]
    advise(repository, {ONE: [finding(A)]}, NOW, ["alpha", "beta"])
    assert problems() == []


def test_the_lists_are_limited_and_offered_releases_keep_their_documents(repository, monkeypatch):
    monkeypatch.setattr(advisories, "MAX_RELEASES", 1)
    advise(repository, {ONE: [finding(A)], TWO: []}, NOW)
    with client(repository) as session:
        assert listed(session, "alpha") == {str(TWO): set()}
        assert OPENVEX in session.supplement("alpha", ADVISORIES)


def test_an_export_has_the_lists_of_releases_that_it_leaves_out(repository, tmp_path):
    advise(repository, {ONE: [finding(A)], TWO: []}, NOW)
    stick = tmp_path / "stick"
    with client(repository) as session, DirectoryDestination.opened(stick) as destination:
        export(session, destination, Selection(since=TWO))
    with client(repository, place=stick) as session:
        assert listed(session, "alpha") == {str(ONE): {A}, str(TWO): set()}
        found = verify(session, str(stick), Releases(newest=True), tmp_path)
        assert found.good and len(found.supplements) == 6


def test_the_pages_show_the_advisories_as_text_and_give_them_fixed_urls(repository, tmp_path):
    top = repository.store.directory

    def pages():
        site.write(repository.store, repository.state(), theme.load(BRAND_DIRECTORY), {})
        return parse((top / "index.html").read_text())

    advise(repository, {ONE: [], TWO: [finding(C, summary=HOSTILE)]}, NOW)
    (top / f"sources/{TWO}").mkdir(parents=True)
    (top / f"sources/{TWO}/index.html").touch()
    page = pages()
    assert f"{C} (openssl, unrated) <script>" in page.text
    assert "1 unrated, as of 21 November 2026" in page.text
    assert "Up to and including 9 August 2028" in page.text
    assert not [each for each in page.elements if each.tag == "script"]
    links = [
        e.attributes["href"] for i in ("vulnerabilities", "security") for e in page.within(i, "a")
    ]
    links.remove("mailto:security@strake.example.org")
    assert len(links) == 4 and all((top / link).is_file() for link in links)
    assert f"sources/{TWO}/index.html" in page.links
    assert (top / ".well-known/security.txt").read_text().splitlines()[1:4] == [
        "Contact: mailto:security@strake.example.org",
        "Expires: 2027-05-01T00:00:00Z",
        "CSAF: https://alpha.release.strake.example.org/advisories/alpha/provider-metadata.json",
    ]
    feed = json.loads((top / "advisories/alpha/csaf-feed-tlp-white.json").read_text())["feed"]
    urls = [each["content"]["src"] for each in feed["entry"]]
    assert len(urls) == 2 and all((top / url.split("/", 3)[3]).is_file() for url in urls)

    (top / ".well-known/security.txt").write_text("the vendor's own")
    publish(repository, tmp_path, THREE)
    advise(repository, {ONE: [finding(A)]}, NOW)
    assert not pages().within("vulnerabilities", "a")
    assert A in (top / "advisories/alpha" / OPENVEX).read_text()
    assert (top / ".well-known/security.txt").read_text() == "the vendor's own"
