import pytest

from services.lib.text import sizes


@pytest.mark.parametrize(
    ("count", "text"),
    [
        (0, "0 B"),
        (9, "9 B"),
        (10, "10 B"),
        (999, "999 B"),
        (1000, "1.0 kB"),
        (20480, "20 kB"),
        (45056, "45 kB"),
        (1_550_000, "1.6 MB"),
        (4_100_000_000, "4.1 GB"),
    ],
)
def test_size(count: int, text: str) -> None:
    assert sizes.format_size(count) == text


@pytest.mark.parametrize("text", ["512M", "512Mi", "512 MiB", "512mb", "0.5g", "536870912"])
def test_every_spelling_of_a_size_is_binary(text):
    assert sizes.parse_size(text) == 512 << 20


@pytest.mark.parametrize("text", ["", "M", "-1", "1e3", "1X", "1M\n", "\u0661", "9" * 400])
def test_what_is_not_a_size_is_refused(text):
    with pytest.raises(ValueError, match="such as 512M"):
        sizes.parse_size(text)


@pytest.mark.parametrize(
    ("style", "text"),
    [
        (sizes.megabytes, "1,342 MB"),
        (sizes.mebibytes, "1280 MiB"),
        (sizes.nearest_mebibytes, "1,280 MiB"),
        (sizes.exact_size, "1280M"),
        (sizes.lsblk_size, "1.2G"),
        (sizes.three_digit_size, "1.25G"),
        (sizes.rkt_size, "1.2GiB"),
    ],
)
def test_the_styles_of_released_commands(style, text):
    assert style(1280 << 20) == text
