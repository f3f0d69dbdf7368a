"""`./strake bench`, with a fake benchmark."""

import pytest
from click.testing import CliRunner

from cli.commands.testing.bench import bench
from tests.bench import results
from tests.harness.measurements import Display, Row


def test_record_stores_the_results_with_their_command(tmp_path, monkeypatch):
    file = tmp_path / results.FILE
    file.parent.mkdir(parents=True)
    file.write_text("[]")
    row = Row("time", 0.5, "s", display=Display("/s", inverse=True, name="rate"))
    monkeypatch.setattr("cli.commands.testing.bench.repo_root", lambda: tmp_path)
    monkeypatch.setattr("release.source_tree.git.WorkTree.head", lambda _: "0123456789abcdef")
    monkeypatch.setattr("cli.commands.testing.bench._simulated_fleet_rows", lambda *_: [row])
    arguments = ["fleet", "--machines", "5", "--json"]
    assert CliRunner().invoke(bench, arguments, catch_exceptions=False).exit_code == 0
    assert results.load(file) == ()
    CliRunner().invoke(bench, [*arguments, "--record"], catch_exceptions=False)
    (run,) = results.load(file)
    assert (run.command, run.source) == ("./strake bench fleet --machines 5", "commit 01234567")
    assert run.figures == (results.Figure("rate", "2.0/s"),)


@pytest.mark.parametrize(("value", "status"), [(1, 0), (2, 0), (3, 1)])
def test_only_a_broken_limit_fails_the_command(monkeypatch, value, status):
    row = Row("t", value, "s", 2, target=1)
    monkeypatch.setattr("cli.commands.testing.bench._simulated_fleet_rows", lambda *_: [row])
    done = CliRunner().invoke(bench, ["fleet", "--machines", "5"], catch_exceptions=False)
    assert done.exit_code == status
    assert ("missed" in done.output) == (value > 1)
