import json

import pytest

from services.console.reboots import __main__ as reboots
from services.lib.systemd import systemctl

BEFORE = "GROUP=beta\nREBOOT_STRATEGY=off # for now\n"


@pytest.fixture
def config(tmp_path, monkeypatch):
    monkeypatch.setattr(reboots, "CONFIG", tmp_path / "update.conf")
    monkeypatch.setattr(systemctl, "run", lambda *_: None)
    reboots.CONFIG.write_text(BEFORE)
    reboots.CONFIG.chmod(0o600)
    return reboots.CONFIG


def test_only_the_reboot_settings_change(config, capsys):
    assert reboots.main(["reboot", "Thu 23:00", "2h"]) == 0
    assert json.loads(capsys.readouterr().out) == {
        "strategy": "reboot",
        "start": "Thu 23:00",
        "length": "2h",
    }
    assert reboots.main(["etcd-lock", "", ""]) == 0
    assert config.read_text() == 'GROUP=beta\nREBOOT_STRATEGY="etcd-lock"\n'
    assert config.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("window", [("25:00", "1h"), ("04:00", ""), ("04:00\nGROUP=x", "1h")])
def test_a_bad_window_changes_nothing(config, window):
    assert reboots.main(["reboot", *window]) == 1
    assert config.read_text() == BEFORE
