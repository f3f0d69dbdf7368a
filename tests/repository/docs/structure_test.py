"""The manual's links, navigation and examples."""

import posixpath
import re

from release.manual import pages
from services.update.machine import base
from tests.recordings.sessions import SCENES
from tests.repository.docs.manual import DOCS, PAGES, README, WRITTEN

MARKS = {"machine", "invalid", "metal", "first", "second", "third", "vm", "remote", "output"}
CHANGELOG = pages.Page("../CHANGELOG.md", (DOCS.parent / "CHANGELOG.md").read_text("utf-8"))
OLD_RELEASE = re.compile(
    r"\b3[0-9]{2}\.[0-2]\.[0-9]+\b|\b(?:[Rr]eleases?|[Vv]ersions?) (?:up to |before )?3[0-9]{2}\b"
    r"|\b(?:3153178|d512a4a|3e2dd32|3a3097f|6c12f56)|\b[Bb]ase 20[0-9-]{8}"
)


def words(text):
    """Count the words, but not the rules of tables and diagrams."""
    return sum(any(map(str.isalnum, word)) for word in text.split())


def test_links_and_anchors_resolve():
    broken = []
    for page in (*PAGES.values(), README, CHANGELOG):
        for target, anchor in page.links():
            path = target.removeprefix("../docs/")
            if path in PAGES:
                found = not anchor or anchor in PAGES[path].anchors()
            else:
                found = (page is README or path.startswith("images/")) and (DOCS / path).is_file()
            if not found:
                broken.append(f"{page.path}: {target}#{anchor}")
    assert not broken, "\n".join(broken)


def test_every_page_is_in_the_navigation():
    listed = {path for children in pages.navigation(PAGES).values() for path in children}
    assert listed == PAGES.keys() - {pages.INDEX}


def test_every_image_is_shown():
    shown = {posixpath.basename(target) for page in PAGES.values() for target, _ in page.links()}
    assert {file.name for file in (DOCS / "images").iterdir()} - shown == set()


def test_blocks_have_only_known_marks():
    marks = {mark for page in PAGES.values() for block in page.blocks() for mark in block.marks}
    assert marks <= {*MARKS, "recorded", *SCENES}


def test_every_recorded_block_has_a_scene_and_output():
    for page in (*WRITTEN.values(), README):
        for block in page.blocks():
            if block.marks[:1] == ("recorded",):
                assert block.marks[-1] in SCENES, page.path
                printed = [line for line in block.text.splitlines() if not line.startswith("$ ")]
                assert printed, f"{page.path}:{block.line} needs ./strake docs record"


def test_a_scene_reboots_only_once():
    """Blocks with equal commands run once. A second update and reboot would show something else."""
    rebooting = {
        (block.marks[-1], tuple(re.findall(r"(?m)^\$ .*", block.text)))
        for page in (*WRITTEN.values(), README)
        for block in page.blocks()
        if block.marks[:1] == ("recorded",) and "$ sudo systemctl reboot" in block.text
    }
    assert sorted(scene for scene, _ in rebooting) == ["bad-update", "update"]


def test_a_reference_page_begins_with_an_example():
    late = [
        path
        for path, page in WRITTEN.items()
        if path.startswith("reference/") and not path.endswith(pages.INDEX)
        if words(page.text.partition("```")[0]) > 100
    ]
    assert late == []


def test_only_the_changelog_names_old_releases():
    # A recorded transcript shows the version of the tree that it was recorded from.
    recorded = re.compile(r"(?ms)^```console recorded .*?^```$")
    texts = {page.path: recorded.sub("", page.text) for page in (*WRITTEN.values(), README)}
    assert [(path, found) for path in texts for found in OLD_RELEASE.findall(texts[path])] == []


def test_the_base_has_the_date_of_the_newest_upgrade_notes():
    assert re.findall(r"(?m)^## Base (.*)", CHANGELOG.text)[0] == base.DATE


def test_the_top_folder_has_no_other_pages():
    assert {file.stem for file in DOCS.glob("*.md")} == {"README"}
