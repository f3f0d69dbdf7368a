"""Environment files and values."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.containers.api.errors import Invalid
from services.containers.model import environment


def test_a_file():
    text = '# note\n\n A = b=c \nexport B="one\\ntwo"\nC=\\"d\\"\nD="a" "b"\nE=\nSTRAY\n'
    variables, warnings = environment.parse_file(text, "f")
    assert variables == {"A": "b=c", "B": "one\ntwo", "C": '\\"d\\"', "D": '"a" "b"', "E": ""}
    assert warnings == ["f:8: the line has no '=' and is ignored"]


@given(st.text(alphabet=" \t\r\n\"'\\$%#=aé\x85\u2028"))
def test_printed_variables_can_be_read_back(value):
    text = environment.format_file({"A": value})
    assert environment.parse_file(text, "f") == ({"A": value}, [])


def test_arguments_are_literal():
    assert environment.split_words(["web", 'A= "b"=c']) == (["web"], {"A": ' "b"=c'})


@pytest.mark.parametrize(
    "word", ["=a", "A B=c", "A\nB=c", "#A=b", "A=\0", "A=\udcff", "a.b=c\nd", "A=" + "x" * 40000]
)
def test_what_podman_cannot_pass_on_is_refused(word):
    with pytest.raises(Invalid):
        environment.split_words([word])
