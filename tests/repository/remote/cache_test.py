"""Tests that a second host with an empty local store gets steps from the remote cache."""

from pathlib import Path

from tests.repository.graph.tree import create_repository
from tests.repository.remote.buildgrid import serve


def test_a_second_host_gets_steps_from_the_remote_cache(tmp_path: Path) -> None:
    for name in ("server", "one", "two"):
        (tmp_path / name).mkdir()
    first, second = create_repository(tmp_path / "one"), create_repository(tmp_path / "two")
    with serve(Path("tests.repository.remote/buildgrid.pex"), tmp_path / "server") as address:
        remote = (
            "--remote-cache-read",
            "--remote-cache-write",
            f"--remote-store-address={address}",
            "--stats-log",
        )
        first.pants(*remote, "package", "demo:first", "demo:second")
        done = second.pants(*remote, "package", "demo:first", "demo:second")
    for step in ("first", "second"):
        assert first.record(step)["made"] == second.record(step)["made"], step
    assert "remote_cache_requests_cached: 2" in done.text + done.stderr.decode()
