import os

import pytest


@pytest.fixture(autouse=True)
def _no_waiting_for_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable fsync. Tests need no durability, and a sync takes seconds on a busy disk."""
    monkeypatch.setattr(os, "fsync", lambda _: None)
