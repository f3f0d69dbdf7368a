import pytest

from services.update.settings import load, secrets
from services.update.settings.errors import UPDATE_CONF
from services.update.settings.testkit import FakeHost


def test_a_token_that_every_user_can_read_is_named(tmp_path):
    host = FakeHost.new(tmp_path)
    host.write(UPDATE_CONF, "UPDATE_SERVER_TOKEN=secret\n")
    for mode, count in ((0o644, 1), (0o600, 0)):
        host.path(UPDATE_CONF).chmod(mode)
        assert sum("every user can read" in note for note in load(host).notes) == count


@pytest.mark.parametrize(
    ("text", "mode"),
    [
        ("GROUP=beta\n# DOWNLOAD_PASSWORD=old\nUPDATE_SERVER_TOKEN=\n", 0o644),
        ("GROUP=beta\nDOWNLOAD_PASSWORD=secret\n", 0o600),
        ("FLEET_LOCK_URL=https://machine:secret@example.org/\n", 0o600),
    ],
)
def test_a_file_with_a_secret_is_taken_away_from_other_users(tmp_path, text, mode):
    host = FakeHost.new(tmp_path)
    host.write(UPDATE_CONF, text)
    host.path(UPDATE_CONF).chmod(0o644)
    secrets.protect(host)
    assert host.path(UPDATE_CONF).stat().st_mode & 0o777 == mode


@pytest.mark.parametrize(
    ("url", "token"),
    [("https://up.example.org/repository", "secret"), ("https://mirror.example.org", "")],
)
def test_the_token_goes_only_to_the_update_server(tmp_path, url, token):
    host = FakeHost.new(tmp_path)
    host.write(UPDATE_CONF, "SERVER=https://up.example.org/v1/update/\nUPDATE_SERVER_TOKEN=secret")
    assert load(host).token_for(url) == token
