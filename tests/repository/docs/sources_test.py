"""The generated pages are current, and the pages that the source tree names exist."""

import re
from fnmatch import fnmatch

import pytest

from cli.app import strake
from cli.reference.generate import outdated
from tests.repository.docs.manual import PAGES, README, ROOT, WRITTEN

TREE = ROOT / "source-tree" if (ROOT / "source-tree").is_dir() else ROOT
FOLDERS = "|".join(sorted({path.split("/")[0] for path in PAGES if "/" in path}))


@pytest.mark.costly
def test_the_generated_pages_are_current(tmp_path):
    for name in ("os", "release", "services", "tests"):
        (tmp_path / name).symlink_to(TREE / name)
    for name in ("docs", "README.md"):
        (tmp_path / name).symlink_to(ROOT / name)
    assert list(outdated(tmp_path, strake)) == [], "run: ./strake docs generate"


def test_git_marks_exactly_the_generated_pages_as_generated():
    patterns = re.findall(r"(?m)^/docs/(\S+) linguist-gen", (TREE / ".gitattributes").read_text())
    marked = {path for path in PAGES if any(fnmatch(path, pattern) for pattern in patterns)}
    assert marked == PAGES.keys() - WRITTEN.keys()


@pytest.mark.parametrize("page", [README, *WRITTEN.values()], ids=lambda page: page.path)
def test_a_figure_that_links_to_the_measurements_names_its_result(page):
    assert re.findall(r"\[[0-9][^]]*\]\([^) ]*(?:measured|benchmarks)\.md[^) ]*\)", page.text) == []


BUILT_PAGES = {path.replace(".md", ".html") for path in PAGES}


def test_the_pages_that_units_and_messages_name_exist():
    named, missing = 0, []
    for top in ("build-support", "cli", "os", "release", "services", "tests", "tools"):
        for file in (TREE / top).rglob("*"):
            if not file.is_file() or file.name.endswith(("_test.py", ".pyc")):
                continue
            text = file.read_bytes().decode(errors="replace")
            files = re.findall(rf"\bdocs/((?:{FOLDERS})/[a-z0-9/-]+\.md)", text)
            urls = re.findall(r"strake\.example\.org/docs/([a-z0-9/.-]+)", text)
            named += len(files) + len(urls)
            missing += [(file.name, path) for path in files if path not in PAGES]
            missing += [(file.name, url) for url in urls if url not in BUILT_PAGES]
    assert named > 50
    assert missing == []


def test_the_source_paths_that_pages_name_exist():
    path = re.compile(r"`((?:build-support|cli|os|release|services|tests|tools)/[\w./-]+)`")
    named = {(page.path, found) for page in WRITTEN.values() for found in path.findall(page.prose)}
    examples = ("os/brands/acme", "os/brands/NAME", "tools/DIGEST")
    missing = {each for each in named if not (TREE / each[1]).exists()}
    assert len(named) > 50
    assert sorted(each for each in missing if not each[1].startswith(examples)) == []
