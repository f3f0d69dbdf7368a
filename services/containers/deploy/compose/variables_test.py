import pytest

from services.containers.api.errors import Invalid
from services.containers.deploy.compose.variables import interpolate, parse_file


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("$A ${A}b $$A $ 1$", "a ab $A $ 1$"),
        ("${E:-d} ${E-d} ${U-d} ${A:-d}", "d  d a"),
        ("${E:+r}|${E+r}|${U+r}|${A:+r}", "|r||r"),
        ("${U:-${U:-${A}}x} ${A:-${U:?unused}} ${E?}", "ax a "),
    ],
)
def test_interpolation(text, expected):
    assert interpolate(text, {"A": "a", "E": ""}, pytest.fail) == expected


@pytest.mark.parametrize(
    "text", ["${", "${}", "${A", "${A:-x", "${A/b/c}", "${U:?why}", "${U:-" * 99 + "}" * 99]
)
def test_a_bad_reference_is_refused(text):
    with pytest.raises(Invalid):
        interpolate(text, {"A": "a"}, print)


def test_an_environment_file():
    text = """# note
export A = plain text # note
B='$A\\n' # it's
C="${A}\\n\\$x
two"
D=a#b
E=
S=file
F=$S$U
S2
"""
    warnings = []
    assert parse_file(text, ".env", {"S": "shell"}, warnings.append) == {
        "A": "plain text",
        "B": "$A\\n",
        "C": "plain text\n$x\ntwo",
        "D": "a#b",
        "E": "",
        "S": "file",
        "F": "shell",
    }
    (warning,) = warnings
    assert warning.startswith(".env:9: a variable is not set") and "U" not in warning


def test_references_cannot_make_a_small_file_huge():
    text = "A=x\n" + "A=$A$A\n" * 17 + "".join(f"B{number}=$A$A\n" for number in range(2500))
    with pytest.raises(Invalid, match="more than 1048576 characters"):
        parse_file(text, ".env", {}, print)


@pytest.mark.parametrize("line", ['B="open', "B='a' b", "two words", "=a"])
def test_a_malformed_line_is_refused_with_its_number(line):
    with pytest.raises(Invalid, match=r"^\.env:3: "):
        parse_file(f"A=1\n\n{line}\n", ".env", {}, print)
