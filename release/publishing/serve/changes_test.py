"""Tests of the changes page, using two releases cut from a small fake tree."""

import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from release.publishing.serve import Server
from release.publishing.serve.testkit import serving
from release.workflows.cut import cut
from release.workflows.cut.testkit import FakeTree, make_tree


@pytest.fixture
def tree(tmp_path: Path) -> FakeTree:
    made = make_tree(tmp_path / "tree")
    for _ in range(2):
        cut(made.request(), made.effects())
    return made


@pytest.fixture
def server(tree: FakeTree) -> Iterator[Server]:
    with serving(tree.request().repository) as server:
        yield server


def get(server: Server, path: str) -> tuple[int, str]:
    try:
        with urllib.request.urlopen(server.url + path, timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, ""


@pytest.mark.costly
def test_changes_page_is_linked_and_served(server: Server) -> None:
    server.watch.wait()
    page = get(server, "")[1]
    link = "changes/alpha/324.0.0..324.0.1.html"
    assert f'"{link}"' in page
    status, text = get(server, link)
    assert status == 200
    assert "324.0.0" in text
    assert "bash" in text


@pytest.mark.costly
@pytest.mark.parametrize(
    "path",
    [
        "changes/alpha/324.0.0..999.0.0.html",
        "changes/beta/324.0.0..324.0.1.html",
        "changes/alpha/324.0.0.html",
        "changes/alpha/..%2f..%2fx..324.0.1.html",
        "changes/",
    ],
)
def test_unknown_comparison_is_not_found(server: Server, path: str) -> None:
    server.watch.wait()
    assert get(server, path)[0] == 404


@pytest.mark.costly
def test_a_release_that_is_damaged_is_not_compared(server: Server) -> None:
    damaged = next(server.directory.glob("targets/alpha/324.0.1/*-packages.json"))
    damaged.write_text("{}")
    server.watch.wait()
    assert get(server, "changes/alpha/324.0.0..324.0.1.html")[0] == 404
    assert "changes/" not in get(server, "")[1]
