import pytest

from release.manual import pages, project, step
from release.manual.pages import ManualError, Page
from release.publishing.theme import Theme
from services.lib.release.version import Version

TEXT = """\
# Title

See [one](one.md#a), [up](../README.md "tip"), [here](#set-etcfoo), `[code](no.md)` and [web](https://example.org).

1. A step:

   ```sh machine
   # not a heading
   echo '[x](y.md)'
   ```

## Set `/etc/foo`

## Title
"""


def test_a_page_has_links_anchors_and_blocks():
    page = Page("a/page.md", TEXT)
    assert list(page.links()) == [("a/one.md", "a"), ("README.md", ""), ("a/page.md", "set-etcfoo")]
    assert page.anchors() == {"title", "set-etcfoo", "title-1"}
    (block,) = page.blocks()
    assert (block.language, block.marks, block.line) == ("sh", ("machine",), 7)
    assert block.text == "# not a heading\necho '[x](y.md)'\n"


@pytest.fixture
def docs(tmp_path):
    for path, text in {
        "README.md": "# Top\n[two](a/two.md) [a](a/README.md)",
        "a/README.md": "# A\n[two](two.md) [one](one.md) [two](two.md#x) [top](../README.md)",
        "a/one.md": "# One",
        "a/two.md": "# Two",
    }.items():
        (tmp_path / "docs" / path).parent.mkdir(exist_ok=True)
        (tmp_path / "docs" / path).write_text(text)
    return tmp_path / "docs"


def test_the_navigation_follows_each_index(docs):
    assert pages.navigation(pages.load(docs)) == {
        "README.md": ["a/README.md"],
        "a/README.md": ["a/two.md", "a/one.md"],
    }


def test_an_unlisted_page_is_an_error(docs):
    (docs / "a/three.md").write_text("# Three")
    with pytest.raises(ManualError, match=r"a/three\.md is not in the navigation"):
        pages.navigation(pages.load(docs))


@pytest.mark.parametrize("target", ["gone.md", "../../LICENSE", "../old.md", "../images/no.png"])
def test_a_link_that_leaves_the_manual_is_an_error(docs, tmp_path, target):
    (docs / "a/one.md").write_text(f"# One\n[x]({target})")
    with pytest.raises(ManualError, match=r"a/one\.md links to"):
        project.write(docs, Theme("Acme"), Version(400, 0, 0), tmp_path / "source")


def test_the_front_page_and_the_title_have_the_version(docs, tmp_path):
    project.write(docs, Theme("Acme"), Version(400, 2, 1), tmp_path / "source")
    front = (tmp_path / "source/index.md").read_text()
    assert front.startswith("# Top\n\nThis manual describes version 400.2.1. ")
    assert "'Acme 400.2.1 manual'" in (tmp_path / "source/conf.py").read_text()


def test_the_sections_of_an_index_are_groups_in_the_sidebar(docs, tmp_path):
    (docs / "a/README.md").write_text("# A\n[two](two.md)\n## Day one\n[one](one.md)\n## Empty\n")
    project.write(docs, Theme("Acme"), Version(400, 0, 0), tmp_path / "source")
    index = (tmp_path / "source/a/index.md").read_text()
    assert index.endswith("\n\n/a/two\n/a/group-day-one\n```\n")
    assert (tmp_path / "source/a/group-day-one.md").read_text().endswith("\n\n/a/one\n```\n")


def test_the_archive_depends_only_on_the_contents(docs, tmp_path):
    step.archive(docs, tmp_path / "first", 1)
    step.unpack(tmp_path / "first", tmp_path / "copy")
    (tmp_path / "copy/a/one.md").chmod(0o600)
    step.archive(tmp_path / "copy", tmp_path / "second", 1)
    assert (tmp_path / "first").read_bytes() == (tmp_path / "second").read_bytes()
