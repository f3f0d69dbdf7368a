from argparse import Namespace

import pytest

from services.containers.api.errors import NotFound
from services.containers.cli.commands import one_off


def test_run_says_how_to_run_a_service_of_an_inactive_profile(monkeypatch):
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr(one_off.store, "find", lambda name: None)
    monkeypatch.setattr(one_off.projects, "first_of_service", lambda client, target: target)
    options = {"env": [], "user": None, "workdir": None, "no_tty": True}
    with pytest.raises(NotFound, match="no container dump") as raised:
        one_off.run(Namespace(name="dump", command=["true"], **options), None)
    assert "COMPOSE_PROFILES=" in raised.value.render()
