import json

import pytest

from services.lib.errors import StrakeError
from tests.compatibility.released.recorded import expect_output

RECORDED = [{"name": "web", "ttl": 9, "ports": [{"port": 80}]}]


@pytest.fixture
def file(tmp_path):
    (tmp_path / "list.json").write_text(json.dumps(RECORDED))
    return tmp_path / "list.json"


def test_a_new_field_and_an_ignored_one_may_differ(file):
    output = [{"name": "web", "ttl": 1, "ports": [{"port": 80, "new": 1}]}]
    expect_output(file, json.dumps(output), ["ttl"])
    with pytest.raises(StrakeError, match="ttl"):
        expect_output(file, json.dumps(output))


@pytest.mark.parametrize(
    "output",
    [[], RECORDED * 2, [{"ttl": 9, "ports": [{"port": 80}]}], [{**RECORDED[0], "ports": [{}]}]],
)
def test_a_lost_entry_or_field_is_a_difference(file, output):
    with pytest.raises(StrakeError, match=r"list\.json"):
        expect_output(file, json.dumps(output), ["ttl"])


def test_a_long_difference_is_shown_as_a_diff(file):
    file.write_text(json.dumps(RECORDED * 5))
    with pytest.raises(StrakeError, match=r"(?s)list\.json differs:.*\n-.*'web'.*\n\+.*'db'"):
        expect_output(file, json.dumps([*RECORDED * 4, {**RECORDED[0], "name": "db"}]))
