import os
import signal

import pytest

from services.containers.api.errors import ApiError
from services.containers.build.steps import StepFailed, Steps


def test_output_is_live_and_a_failure_names_its_cause_without_passwords(tmp_path):
    said = []

    def progress(line):
        said.append(line)
        (tmp_path / "seen").touch()

    script = f"""echo one; until [ -e {tmp_path}/seen ]; do sleep 0.01; done
        printf 'fatal: https://me:secret@host/x is gone' >&2; exit 1"""
    with pytest.raises(StepFailed, match="^it failed: https://host/x is gone$"):
        Steps(progress, 30).run("it", ["sh", "-c", script])
    assert said == ["one", "fatal: https://host/x is gone"]


def test_the_deadline_ends_the_program():
    said = []
    with pytest.raises(ApiError, match="stopped after 0.5 s"):
        Steps(said.append, 0.5).run("it", ["sh", "-c", "echo $$; exec sleep 30"])
    assert not any(os.path.exists(f"/proc/{pid}") for pid in said)


def test_a_child_that_keeps_the_pipe_open_does_not_hold_up_the_build():
    said = []
    Steps(said.append, 20).run("it", ["sh", "-c", "sleep 30 & echo $!"])
    assert os.path.exists(f"/proc/{said[0]}")
    os.kill(int(said[0]), signal.SIGKILL)
