"""Tests for how `fleetctl join` gets its token."""

import pytest

from services.cluster.ca import token
from services.cluster.ctl.__main__ import main
from services.cluster.ctl.join import read_token
from services.cluster.setup import configs

TOKEN = token.generate("c" * 64, ["192.0.2.1"])
TEXT = TOKEN.encode()


@pytest.mark.parametrize(
    "text",
    [f"\ufeff{TEXT}\r\n", configs.worker_config(TEXT), configs.worker_config(TEXT, butane=True)],
    ids=["token", "cloud-config", "butane"],
)
def test_token_in_a_file(tmp_path, text):
    (tmp_path / "token").write_text(text)
    assert read_token(str(tmp_path / "token")) == TOKEN


def test_token_on_the_command_line_is_refused_and_not_repeated(capsys):
    assert main(["join", TEXT]) == 1
    error = capsys.readouterr().err
    assert "command line" in error and TOKEN.secret not in error
