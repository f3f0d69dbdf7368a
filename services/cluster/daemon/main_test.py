import pytest

from services.cluster.daemon.__main__ import main


@pytest.mark.parametrize(
    ("word", "status", "text"),
    [
        ("-version", 0, "fleetd version 1.0.0"),
        ("-h", 0, "--config=VALUE"),
        ("--config", 2, "error: flag needs an argument"),
        ("fleet.conf", 2, "error: unexpected argument"),
    ],
)
def test_command_line(capsys, word, status, text):
    assert main([word]) == status
    assert text in "".join(capsys.readouterr())
