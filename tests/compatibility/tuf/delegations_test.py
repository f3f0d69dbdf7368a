"""The search through delegated roles: order, termination and path patterns (TUF, 5.6.7)."""

from pathlib import Path

import pytest

from services.lib import trust
from tests.compatibility.tuf.simulated import TOP_LEVEL_ROLES, RepositorySimulator

GRAPHS = {
    "single delegation": ("A", "A"),
    "in the order of the delegations": ("B A C", "B A C"),
    "nested delegation": ("A B B>C", "A B C"),
    "depth first": ("A B A>C A>D C>E", "A C E D B"),
    "a terminating role ends the search": ("A A>C! A>D B", "A C"),
    "delegations of a terminating role are searched": ("A A>C! A>D B C>E", "A C E"),
    "a terminating role whose paths do not match": ("A A>C!*.py A>D B", "A D B"),
    "paths exclude a first-level role": ("A*.py A>C B", "B"),
    "paths exclude a nested role": ("A A>C*.py C>D B", "A B"),
    "cycle": ("A A>B B>C C>A D", "A B C D"),
    "self-delegation": ("A A>A B", "A B"),
    "two delegators": ("A B A>C B>C", "A C B"),
    "two delegators, one with other paths": ("A B A>C*.py B>C", "A B C"),
}


def _create_delegations(simulator: RepositorySimulator, graph: str) -> None:
    """Create and publish delegations written as `PARENT>ROLE!PATHS`.

    `!` marks a terminating delegation. The parent defaults to targets, and the paths to `*`.
    """
    names = set()
    for word in graph.split():
        parent, _, rest = word.rpartition(">")
        name, paths = rest[0], rest[1:].removeprefix("!")
        simulator.delegate(parent or "targets", name, paths or "*", terminating="!" in rest)
        names.add(name)
    simulator.publish("targets", *sorted(names))


def _visited(simulator: RepositorySimulator) -> list[str]:
    """Return the delegated roles that the client downloaded, in order."""
    roles = [name.split(".", 1)[-1].removesuffix(".json") for name in simulator.fetched()]
    return [role for role in roles if role not in (*TOP_LEVEL_ROLES, "json")]


@pytest.mark.parametrize(("graph", "visited"), GRAPHS.values(), ids=GRAPHS)
def test_search_order(graph: str, visited: str, tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    _create_delegations(simulator, graph)
    with simulator.session() as session:
        assert session.find("nothing") is None
        assert _visited(simulator) == visited.split()


def test_search_visits_a_limited_number_of_roles(tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    roles = [f"r{index}" for index in range(50)]
    for parent, role in zip(["targets", *roles], roles, strict=False):
        simulator.delegate(parent, role, keys="a")
    simulator.add(roles[-1], "far", b"away")
    simulator.publish("targets", *roles)
    with simulator.session() as session:
        assert session.find("far") is None
        assert 10 < len(_visited(simulator)) < len(roles)


@pytest.mark.parametrize(
    ("paths", "path", "found"),
    [
        pytest.param("*.md", "README.md", True, id="star"),
        pytest.param("*.md", "docs/README.md", False, id="star does not match a slash"),
        pytest.param("*.md", "README.MD", False, id="case"),
        pytest.param("docs/*", "docs/README.md", True, id="folder"),
        pytest.param("docs/*", "docs/de/README.md", False, id="folder in a folder"),
        pytest.param("*/*/*", "docs/de/README.md", True, id="as deep"),
        pytest.param("v?.zip", "v1.zip", True, id="question mark"),
        pytest.param("v?.zip", "v10.zip", False, id="question mark matches one character"),
        pytest.param("v[12].zip", "v1.zip", True, id="character class"),
        pytest.param("README.md", "README.md", True, id="plain"),
    ],
)
def test_paths(paths: str, path: str, found: bool, tmp_path: Path) -> None:
    """A role can list any target, but is trusted only for the paths delegated to it."""
    simulator = RepositorySimulator(tmp_path)
    simulator.delegate("targets", "A", paths)
    simulator.add("A", path, b"content")
    simulator.publish("targets", "A")
    with simulator.session() as session:
        target = session.find(path)
        assert (target is not None) is found
        assert target is None or session.read(target) == b"content"


def test_delegated_role_is_limited_to_its_delegators_paths(tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    simulator.delegate("targets", "A", "a/*")
    simulator.delegate("A", "B", "*/*")
    simulator.add("B", "a/x", b"x")
    simulator.add("B", "b/x", b"x")
    simulator.publish("targets", "A", "B")
    with simulator.session() as session:
        assert session.find("a/x") is not None
        assert session.find("b/x") is None


def test_a_role_is_verified_for_each_of_its_delegators(tmp_path: Path) -> None:
    """A signature that one delegator trusts is not valid for a delegator with another key."""
    simulator = RepositorySimulator(tmp_path)
    for parent, paths, key in (("A", "a/*", "key of A"), ("B", "b/*", "key of B")):
        simulator.delegate("targets", parent, paths)
        simulator.delegate(parent, "shared", paths, keys=[key])
        simulator.add("shared", paths.replace("*", "x"), b"x")
    simulator.publish("targets", "A", "B", "shared")
    with simulator.session() as session:
        assert session.find("a/x") is not None
        with pytest.raises(trust.SignatureError):
            session.find("b/x")


def test_role_missing_from_the_snapshot(tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    simulator.delegate("targets", "A")
    simulator.publish("targets", "A")
    del simulator.snapshot.meta["A.json"]
    simulator.publish()
    with simulator.session() as session:
        with pytest.raises(trust.MetadataError):
            session.find("nothing")
        assert _visited(simulator) == []


@pytest.mark.parametrize("name", ["?", "#", "a b", "%41", "é", "/x", "../x", "..", "a/../../x"])
def test_role_names_that_are_unsafe_as_file_names(name: str, tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    simulator.refresh()
    siblings = set(tmp_path.iterdir())
    before = set(simulator.cache.iterdir())
    simulator.delegate("targets", name)
    simulator.add(name, "file", b"content")
    simulator.publish("targets", name)
    with simulator.session() as session:
        assert session.find("file") is not None
        assert f"1.{name}.json" in simulator.fetched()
    (new,) = set(simulator.cache.iterdir()) - before
    assert new.read_bytes() == simulator.served(name)
    assert set(tmp_path.iterdir()) == siblings
