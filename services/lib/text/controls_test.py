import pytest

from services.lib.text import controls


@pytest.mark.parametrize(
    ("clean", "expected"),
    [
        (controls.printable, r"é\x1b[1m\n\xa0"),
        (controls.replace_unprintable, "é [1m  "),
        (controls.drop_unprintable, "é[1m"),
        (controls.blank_controls, "é [1m \xa0"),
        (controls.terminal_line, "é \xa0"),
    ],
)
def test_no_control_character_remains(clean, expected):
    assert clean("é\x1b[1m\n\xa0") == expected
