from pathlib import Path

import pytest
from rich.console import Console

from cli.progress.build_monitor import monitor_build
from cli.progress.builds import Durations

START = "12:00:00.00 [INFO] Starting: Step os/x:ours"


def test_steps_are_shown_and_output_is_logged(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    logs = tmp_path / "cache/strake/named/strake/log"
    durations = Durations(tmp_path / "durations.json")
    console = Console(stderr=True, force_terminal=False)
    log = tmp_path / "work/build.log"
    with monitor_build("build it again", tmp_path / "cache", log, durations, console) as on_line:
        on_line(START)
        logs.mkdir(parents=True)
        (logs / "os.x-ours.log").write_text("1.0 compile\n2.0 done in 1.0 s\n")
        (logs / "os.x-theirs.log").write_text("1.0 not ours\n")
    assert log.read_text() == f"{START}\n"
    output = capsys.readouterr().err.splitlines()
    assert output[0] == "build it again"
    assert [line.split(maxsplit=1)[1] for line in output[1:]] == [
        "os/x:ours: compile",
        "os/x:ours: done in 1.0 s",
    ]
    assert "os.x-ours" in (tmp_path / "durations.json").read_text()


def test_the_log_survives_a_failure(tmp_path: Path) -> None:
    log = tmp_path / "build.log"

    def fail() -> None:
        with monitor_build("x", tmp_path, log, Durations(tmp_path / "durations.json")) as on_line:
            on_line("reason")
            raise ValueError("it failed")

    with pytest.raises(ValueError, match="it failed"):
        fail()
    assert log.read_text() == "reason\n"
