"""Target downloads: the client stores exactly the signed contents, or nothing (TUF, 5.7)."""

from pathlib import Path

import pytest

from services.lib import trust
from tests.compatibility.tuf.simulated import RepositorySimulator


def _fetch(simulator: RepositorySimulator, path: str) -> bytes:
    """Refresh, download the target `path`, and return the contents of the local file."""
    destination = simulator.cache.parent / "files" / path
    with simulator.session() as session:
        target = session.find(path)
        assert target is not None
        session.fetch(target, destination)
    return destination.read_bytes()


def _files_fetched(simulator: RepositorySimulator) -> int:
    return sum(path.startswith("targets/") for path, _ in simulator.mirror.fetched)


@pytest.mark.parametrize("hashes", [["sha256"], ["sha512"], ["sha256", "sha512"]], ids=" ".join)
@pytest.mark.parametrize("path", ["file", "a/folder/and a/file"])
def test_hash_algorithms(path: str, hashes: list[str], tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    simulator.add("targets", path, b"content", *hashes)
    simulator.publish("targets")
    assert _fetch(simulator, path) == b"content"


@pytest.mark.parametrize("kept", [True, False], ids=["beside a known one", "alone"])
def test_unknown_hash_algorithm(kept: bool, tmp_path: Path) -> None:
    """A hash that cannot be checked makes verification fail."""
    simulator = RepositorySimulator(tmp_path)
    simulator.add("targets", "file", b"content")
    digests = simulator.targets.targets["file"].hashes
    digests["new"] = digests["sha256"] if kept else digests.pop("sha256")
    simulator.publish("targets")
    with pytest.raises(trust.MismatchError):
        _fetch(simulator, "file")


def test_target_is_downloaded_once_per_version(tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    for content in (b"first", b"second", b"third"):
        simulator.add("targets", "file", content)
        simulator.publish("targets")
        assert _fetch(simulator, "file") == content
        assert _files_fetched(simulator) == 1
        assert _fetch(simulator, "file") == content
        assert _files_fetched(simulator) == 0


def test_a_file_that_was_replaced_on_the_server(tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    for name in ("had", "new"):
        simulator.add("targets", name, b"content")
    simulator.publish("targets")
    assert _fetch(simulator, "had") == b"content"
    for path in simulator.mirror.files:
        if path.startswith("targets/"):
            simulator.mirror.files[path] = b"CONTENT"
    assert _fetch(simulator, "had") == b"content"
    with pytest.raises(trust.MismatchError):
        _fetch(simulator, "new")
    assert [path.name for path in (tmp_path / "files").iterdir()] == ["had"]
