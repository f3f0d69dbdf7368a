from types import SimpleNamespace

import pytest

from services.config.apply import perform
from services.lib.systemd import systemctl

TIMEOUT = b"Job for fleet.service failed because a timeout was exceeded."


@pytest.mark.parametrize(
    ("errors", "state", "succeeds"),
    [
        ([TIMEOUT, b""], "activating", True),
        ([TIMEOUT], "failed", False),
        ([TIMEOUT] * 3, "activating", False),
        ([b"the control process exited with error code"], "activating", False),
    ],
)
def test_a_unit_may_start_at_its_next_attempt(monkeypatch, errors, state, succeeds):
    results = [SimpleNamespace(returncode=len(error), stderr=error) for error in errors]
    monkeypatch.setattr(systemctl, "run", lambda *words, check: results.pop(0))
    monkeypatch.setattr(systemctl, "value", lambda *words, check: state)
    assert (perform._systemctl("start", "fleet.service").returncode == 0) == succeeds
    assert not results
