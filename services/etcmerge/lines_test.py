"""Tests of the three-way merges of text."""

from __future__ import annotations

import random

import pytest

from services.etcmerge.lines import merge, merge_table

BASE = "# Settings\nA 1\nB 2\nC 3\nD 4\n"


@pytest.mark.parametrize(
    ("image", "local", "expected"),
    [
        pytest.param(
            BASE + "E 5\n", BASE + "Match x\n F 6", BASE + "E 5\nMatch x\n F 6\n", id="both append"
        ),
        pytest.param(
            BASE.replace("B 2", "B 9"),
            BASE.replace("C 3", "C 8"),
            "# Settings\nA 1\nB 9\nC 8\nD 4\n",
            id="neighbours",
        ),
        pytest.param(
            BASE.replace("D 4\n", ""), BASE + "F 6\n", BASE.replace("D 4", "F 6"), id="removal"
        ),
        pytest.param(
            BASE + "E 5\n",
            BASE.replace("\n", "\r\n"),
            BASE.replace("\n", "\r\n") + "E 5\n",
            id="CRLF",
        ),
        pytest.param(BASE + "E 5\n", "E  5\n" + BASE, "E  5\n" + BASE, id="applied by hand"),
        pytest.param(
            BASE.replace("Settings", "New"), "X 1\n", "X 1\n", id="comment in a replaced file"
        ),
        pytest.param(BASE.replace("B 2", "B 9"), BASE.replace("B 2", "B 8"), None, id="same line"),
        pytest.param("E 5\n" + BASE, BASE + "e 6\n", None, id="same setting elsewhere"),
        pytest.param(BASE + "E 5\n", "A 1\nX 1\n", None, id="replaced file"),
        pytest.param(BASE + "E 5\n", "", None, id="emptied file"),
        pytest.param(BASE + "[new]\nE 5\n", BASE + "F 6\n", None, id="new section"),
        pytest.param(BASE + "#includedir /x\n", "X 1\n", None, id="sudo's directive"),
    ],
)
def test_merge(image, local, expected):
    assert merge(BASE, image, local) == expected


def test_pam_stack_that_both_changed_is_a_conflict():
    base = (
        "auth [success=1] unix\nauth requisite deny\nauth required permit\naccount required unix\n"
    )
    local = base.replace("auth required", "auth required otp\nauth required")
    assert merge(base, "auth required faillock\n" + base, local) is None


def test_random_merges_keep_both_sides_and_can_be_repeated():
    rng = random.Random(1)
    base = [f"key{number} 0\n" for number in range(12)]

    def edit(side):
        result = list(base)
        for step in range(rng.randint(1, 3)):
            at = rng.randrange(len(result))
            changed = f"{result[at].split()[0]} {side}\n"
            result[at : at + 1] = rng.choice([[], [changed], [result[at], f"{side}{step} 1\n"]])
        return result

    merged_count = 0
    for _ in range(500):
        image, local = edit("image"), edit("local")
        merged = merge("".join(base), "".join(image), "".join(local))
        if merged is not None:
            merged_count += 1
            expected = ({*image} & {*local}) | ({*image, *local} - {*base})
            assert sorted(merged.splitlines(keepends=True)) == sorted(expected)
            assert merge("".join(base), "".join(image), merged) == merged
    assert merged_count > 200


def test_table_follows_the_image_even_if_replaced():
    assert merge_table("a 1\nb 2\n", "a 1\nc 3\n", "own 9\nb\t2") == "own 9\nc 3\n"


def test_table_entry_that_both_changed_is_a_conflict():
    assert merge_table("hosts: files\n", "hosts: files dns\n", "hosts: files mdns\n") is None
