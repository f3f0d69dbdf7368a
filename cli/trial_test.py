from __future__ import annotations

import pytest
from click.testing import CliRunner

from cli.trial import try_


def test_faults_are_named_as_one_types_them() -> None:
    shown = CliRunner().invoke(try_, ["update", "--help"])
    assert "[health|power|network]" in shown.output


@pytest.mark.parametrize("words", ["2 --attacks", "3 --attacks -- date"])
def test_attacks_need_a_cluster_of_their_own(words: str) -> None:
    shown = CliRunner().invoke(try_, ["cluster", *words.split()])
    assert shown.exit_code == 2
    assert "--attacks takes 3 systems or more" in shown.output


@pytest.mark.parametrize(
    ("words", "says"),
    [
        ("alpha:1.0.0", "name two releases"),
        ("alpha:1.0.0 beta:1.0.0", "are the same release"),
        ("--break power --power-cuts 2", "choose one"),
        ("--power-cuts 2 --first 3", "needs --power-cuts 3 or more"),
    ],
)
def test_an_update_that_cannot_be_tried(words: str, says: str) -> None:
    shown = CliRunner().invoke(try_, ["update", *words.split()])
    assert (shown.exit_code, says in shown.output) == (2, True)
