"""Tests of how /etc/ca-certificates.conf follows a release that removes `c` and adds `d`."""

from __future__ import annotations

import pytest

from services.etcmerge.selection import update

BASE, IMAGE = "m/a.crt\nm/b.crt\nm/c.crt\n", "m/a.crt\nm/b.crt\nm/d.crt\n"


@pytest.mark.parametrize(
    ("text", "trusted"),
    [
        pytest.param(BASE, "abd", id="unchanged"),
        pytest.param(IMAGE, "abd", id="the image's"),
        pytest.param("!" + BASE, "bd", id="distrusted"),
        pytest.param(BASE + "!m/a.crt", "bd", id="distrust appended"),
        pytest.param("\ufeff ! m/a.crt \r\n", "bd", id="only distrust, odd spacing"),
        pytest.param("!a.pem\n", "bd", id="name of the symlink"),
        pytest.param("#" + BASE, "bd", id="commented out"),
        pytest.param("m/b.crt\n", "bd", id="lines deleted"),
        pytest.param(BASE.replace("m/", "!m/"), "", id="all distrusted"),
        pytest.param("", "", id="empty"),
    ],
)
def test_update(text, trusted):
    result = update(text, BASE, IMAGE)
    assert result.trusted == {f"m/{name}.crt" for name in trusted}
    assert update(result.text, BASE, IMAGE).text == result.text
    assert update(result.text, IMAGE, IMAGE).text == result.text


def test_distrust_outlasts_a_release_without_the_ca():
    away = update(BASE.replace("m/c", "!m/c"), BASE, IMAGE)
    assert "m/c.crt" not in update(away.text, IMAGE, BASE).trusted


def test_comments_stay_and_a_misspelt_name_is_reported():
    result = update("# why\n!m/aa.crt\n", IMAGE, IMAGE)
    assert result.text.startswith("# why\n!m/aa.crt\n") and result.unknown == ("!m/aa.crt",)
