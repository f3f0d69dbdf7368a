import json

import pytest

from services.containers.api.errors import NotFound
from services.containers.client import logins

AUTHS = {"https://index.docker.io/v1/": "hub", "example.org": "all", "example.org/team": "team"}


@pytest.fixture(autouse=True)
def _config(tmp_path, monkeypatch):
    for name in ("REGISTRY_AUTH_FILE", "XDG_RUNTIME_DIR", "SUDO_USER"):
        monkeypatch.delenv(name, raising=False)
    for name in ("HOME", "DOCKER_CONFIG"):
        monkeypatch.setenv(name, str(tmp_path))
    auths = {key: {"auth": login} for key, login in AUTHS.items()}
    (tmp_path / "config.json").write_text(json.dumps({"auths": auths}))


@pytest.mark.parametrize(
    ("image", "login"),
    [
        ("nginx:1", "hub"),
        ("me/app@sha256:0", "hub"),
        ("example.org/team/app:1", "team"),
        ("example.org/teamwork/app", "all"),
        ("example.org:5000/app", ""),
        ("example.org.example.net/app", ""),
    ],
)
def test_a_login_is_only_for_its_own_registry(image, login):
    assert logins.find(image) == login


def test_a_login_is_sent_only_after_a_pull_has_failed():
    sent = []

    def send(fields):
        sent.append(fields)
        if len(sent) == 2:
            raise NotFound("the image nginx cannot be pulled: denied")

    for _ in range(2):
        logins.retried(send, lambda: "nginx")
    assert sent == [{}, {}, {"Login": "hub"}]
