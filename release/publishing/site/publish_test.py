"""Tests of the static pages in a repository, using releases cut from a small fake tree."""

from dataclasses import replace
from pathlib import Path, PurePosixPath
from urllib.parse import unquote

import pytest

from release.contents.artifacts import FORMATS_FILE
from release.publishing import theme
from release.publishing.site import publish
from release.publishing.site.testkit import Page, parse
from release.publishing.theme import Theme, ThemeError
from release.repository import Repository, State, promote, refresh, roll_out, withdraw
from release.workflows.cut import cut
from release.workflows.cut.testkit import NOW, ROOT, FakeTree, make_tree
from services.lib.release.version import Version
from services.lib.web import colours
from tools.formats import table

ONE, TWO = Version(324, 0, 0), Version(324, 0, 1)
THEME = Theme("Acme <Linux>", "Tills & more", "#ffee00", b"<svg/>", {"Home": "https://a.example"})


@pytest.fixture
def tree(tmp_path: Path) -> FakeTree:
    return make_tree(tmp_path / "tree")


@pytest.fixture
def repository(tree: FakeTree) -> Repository:
    return with_two_releases(tree)


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Repository:
    """For the tests that change nothing."""
    return with_two_releases(make_tree(tmp_path_factory.mktemp("site") / "tree"))


def with_two_releases(tree: FakeTree) -> Repository:
    """Cut two releases into alpha, with pages."""
    given = tree.request().repository
    formats = {row.name: row for row in table.load(tree.root / FORMATS_FILE)}

    def write(state: State) -> None:
        publish.write(given.store, state, THEME, formats)

    made = Repository(given.store.directory, given.keys, write)
    for _ in range(2):
        cut(replace(tree.request(), repository=made), tree.effects())
    return made


def pages(repository: Repository) -> dict[str, Page]:
    """Parse every page of a repository, and return the pages by path."""
    top = repository.store.directory
    return {
        path.relative_to(top).as_posix(): parse(path.read_text("utf-8"))
        for path in sorted(top.rglob("*.html"))
    }


def test_every_release_has_a_page_and_no_link_is_broken(shared: Repository) -> None:
    found = pages(shared)
    assert list(found) == [
        "changes/alpha/324.0.0..324.0.1.html",
        "index.html",
        "releases/alpha/324.0.0.html",
        "releases/alpha/324.0.1.html",
    ]
    for address, page in found.items():
        for link in page.links:
            if "://" in link:
                continue
            path, _, part = unquote(link).partition("#")
            place = shared.store.directory / PurePosixPath(address).parent / path
            assert place.is_file() or not path, (address, link)
            if path and not path.endswith(".html"):
                continue
            known = place.resolve().relative_to(shared.store.directory.resolve()).as_posix()
            target = found[known] if path else page
            assert not part or any(each.attributes.get("id") == part for each in target.elements)


def test_front_page_has_its_sections_in_order(shared: Repository) -> None:
    page = pages(shared)["index.html"]
    words = (
        "Acme <Linux>",
        "Tills & more",
        "Get Acme <Linux> 324.0.1",
        "Try it in a virtual machine",
        "file=strake_324.0.1.qcow2,",
        "What is new",
        "sha256sum --check",
        "./strake verify",
    )
    places = [page.text.index(word) for word in words]
    assert places == sorted(places)


@pytest.mark.costly
def test_a_vendors_page_names_no_command_of_the_base(repository: Repository) -> None:
    def write(state: State) -> None:
        publish.write(repository.store, state, replace(THEME, brand="acme"), {})

    refresh(Repository(repository.store.directory, repository.keys, write), NOW)
    text = pages(repository)["index.html"].text
    assert "./strake " not in text and "metadata/1.root.json" in text
    assert (repository.store.directory / "metadata/1.root.json").is_file()


def test_pages_have_no_scripts_or_external_assets(shared: Repository) -> None:
    for page in pages(shared).values():
        assert not {each.tag for each in page.elements} & {"script", "iframe", "object", "form"}
        assert "url(" not in page.style
        assert "@import" not in page.style
        for each in page.elements:
            assert not [name for name in each.attributes if name.startswith("on")]
            assert each.attributes.get("src", "data:").startswith("data:")
            assert each.tag != "link" or each.attributes["href"].startswith("data:")


def test_contrast_in_light_and_dark_mode(shared: Repository) -> None:
    """Check every text and background pair of the stylesheet, with a low-contrast brand colour."""
    for page in pages(shared).values():
        for palette in page.themes():
            shown = {name: colours.parse(colour) for name, colour in palette.items()}
            pairs = [
                (text, background)
                for text in ("text", "soft", "good", "bad", "accent")
                for background in ("page", "card")
            ]
            for text, background in (*pairs, ("on-accent", "accent")):
                ratio = colours.contrast(shown[text], shown[background])
                assert ratio >= colours.MIN_CONTRAST, (text, background)


@pytest.mark.costly
def test_corrupt_files_are_not_linked(repository: Repository) -> None:
    folder = repository.store.targets / "alpha/324.0.1"
    damaged = next(folder.glob("*.qcow2"))
    damaged.write_bytes(b"x")
    refresh(repository, NOW)
    found = pages(repository)
    for address in ("index.html", "releases/alpha/324.0.1.html"):
        assert not [link for link in found[address].links if damaged.name in link]
        assert "qcow2 has 1 bytes" in found[address].text
    next(folder.glob("*.manifest.json")).unlink()
    refresh(repository, NOW)
    assert "manifest.json is missing or damaged" in pages(repository)["index.html"].text


@pytest.mark.costly
def test_pages_reflect_promotion_and_withdrawal(repository: Repository) -> None:
    promote(repository, ONE, "alpha", "beta", NOW)
    found = pages(repository)
    assert "Get Acme <Linux> 324.0.0" in found["index.html"].text, "beta is preferred to alpha"
    withdraw(repository, ONE, "does not <boot>", NOW)
    found = pages(repository)
    assert list(found) == ["index.html", "releases/alpha/324.0.1.html"]
    assert "324.0.0 was withdrawn on 21 November 2026: does not <boot>" in found["index.html"].text
    withdraw(repository, TWO, "neither", NOW)
    found = pages(repository)
    assert list(found) == ["index.html"]
    assert "There is no release to download" in found["index.html"].text


@pytest.mark.costly
def test_paused_rollout_is_not_recommended(repository: Repository) -> None:
    roll_out(repository, TWO, "alpha", NOW, 0)
    assert "Get Acme <Linux> 324.0.0" in pages(repository)["index.html"].text
    roll_out(repository, TWO, "alpha", NOW, 5)
    assert "Get Acme <Linux> 324.0.1" in pages(repository)["index.html"].text


@pytest.mark.costly
def test_custom_pages_are_preserved(repository: Repository) -> None:
    own = repository.store.directory / "index.html", repository.store.directory / "changes/a/b.html"
    for path in own:
        path.parent.mkdir(exist_ok=True)
        path.write_text("mine")
    refresh(repository, NOW)
    assert [path.read_text() for path in own] == ["mine", "mine"]


def test_theme_is_loaded_from_the_brand(tree: FakeTree) -> None:
    directory = tree.brand.directory
    found = theme.load(directory)
    assert (found.name, found.colour, found.about) == ("Strake", "#5fafff", theme.ABOUT)
    assert found.logo == (ROOT / "os/brands/strake/logo.svg").read_bytes()
    (directory / theme.FILE).write_text('about = "Tills"\ncolour = "#b04a00"\n')
    found = theme.load(directory)
    assert (found.about, found.colour) == ("Tills", "#b04a00")
    (directory / theme.FILE).write_text('colour = "red"\n')
    with pytest.raises(ThemeError, match="page.toml"):
        theme.load(directory)
