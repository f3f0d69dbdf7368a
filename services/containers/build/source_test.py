"""What a failed clone says."""

import pytest

from services.containers.build import source
from services.containers.build.steps import StepFailed, Steps


@pytest.mark.parametrize("reason", ["Host key verification failed.", "Permission denied (key)."])
def test_a_failure_of_ssh_names_the_reason_and_whose_keys_are_used(tmp_path, monkeypatch, reason):
    monkeypatch.setitem(source._GIT_ENV, "GIT_SSH_COMMAND", f"echo '{reason}' >&2; false")
    with pytest.raises(StepFailed) as failure:
        source.fetch("git@example.org:app", "", Steps(lambda line: None), tmp_path / "source")
    assert failure.value.message.endswith(f" failed: {reason}")
    assert "root's keys" in failure.value.hint
