from contextlib import nullcontext

import pytest

from services.lib.proc import run
from tests.harness.scenario import ScenarioError
from tests.harness.scenario.context import Context
from tests.recordings.transcripts import record_scene

PAGE = "# A\n\n```console recorded one\n$ {}\n{}```\n\n```console recorded two\n$ true\nold\n```\n"


@pytest.mark.parametrize(
    ("command", "output", "outcome"),
    [
        ("echo x >>runs; cat runs; echo warning >&2", "x\nwarning\n", nullcontext()),
        ("echo new; false", "old\n", pytest.raises(ScenarioError, match="echo new")),
    ],
    ids=["equal blocks run once", "a failure changes nothing"],
)
def test_only_the_blocks_of_the_scene_are_recorded(tmp_path, command, output, outcome):
    (tmp_path / "docs").mkdir()
    files = [tmp_path / "README.md", tmp_path / "docs/page.md"]
    for file in files:
        file.write_text(PAGE.format(command, "old\n"))

    def shell(script):
        return run(["sh", "-c", script], cwd=tmp_path, check=False)

    with outcome, Context.opened(None) as context:
        record_scene(context, tmp_path, "one", shell)
    assert {file.read_text() for file in files} == {PAGE.format(command, output)}
