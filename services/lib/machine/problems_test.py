import os

import pytest

from services.lib.machine import problems
from services.lib.machine.problems import Problem

QUORUM = Problem("quorum", "etcd has no quorum", "start a member", "critical")
EXPIRY = Problem("certificate-expiry", "it expires", "renew it", subject="ca", not_before=100)


def test_a_source_replaces_only_its_own_problems(tmp_path):
    assert problems.post("a", [QUORUM], tmp_path) and problems.post("b", [EXPIRY], tmp_path)
    assert problems.posted(100, tmp_path) == [QUORUM, EXPIRY]
    assert problems.post("a", [], tmp_path)
    assert problems.posted(100, tmp_path) == [EXPIRY]
    assert os.listdir(tmp_path) == ["b.json"]


def test_a_problem_is_hidden_until_it_is_due(tmp_path):
    problems.post("a", [EXPIRY], tmp_path)
    assert problems.posted(99, tmp_path) == []


def test_a_host_without_the_list_is_left_alone(tmp_path):
    assert not problems.post("a", [QUORUM], tmp_path / "absent")
    assert problems.posted(0, tmp_path / "absent") == []


def test_the_link_of_a_silent_service_is_no_problem(tmp_path):
    (tmp_path / "etcd.json").symlink_to("absent")
    assert problems.posted(0, tmp_path) == []


@pytest.mark.parametrize("text", ["", "3", "[1]", "[[]]", '[{"kind": "a"}]', "[" * 9999, None])
def test_an_unusable_file_is_reported_and_hides_nothing(tmp_path, text):
    problems.post("b", [QUORUM], tmp_path)
    if text is None:
        os.mkfifo(tmp_path / "a.json")
    else:
        (tmp_path / "a.json").write_text(text)
    assert [found.kind for found in problems.posted(0, tmp_path)] == ["unreadable-report", "quorum"]


@pytest.mark.parametrize(
    ("text", "cause"),
    [("{}", "not a JSON list"), ("[{}]", '"kind" and "message"'), ("[,]", "line 1 column 2")],
)
def test_the_report_of_an_unusable_file_names_the_cause(tmp_path, text, cause):
    (tmp_path / "a.json").write_text(text)
    assert cause in problems.posted(0, tmp_path)[0].message
