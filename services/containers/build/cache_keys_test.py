import pytest

from services.containers.build.cache_keys import keyed_copy, with_labels
from services.containers.build.testkit import write


def labels(text, **arguments):
    lines = with_labels(text.encode(), arguments).decode().splitlines(keepends=True)
    assert "".join(it for it in lines if not it.startswith("LABEL gear.")) == text
    return {number: it for number, it in enumerate(lines) if it.startswith("LABEL gear.")}


def test_an_argument_changes_the_key_where_a_stage_declares_it():
    text = "FROM x\nARG OTHER\narg B \\\r\n# note\n  A=0\r\nENV A=$A\n"
    one, two = labels(text, A="1"), labels(text, A="2")
    assert (list(one), one[2]) == ([2, 6], two[2])
    assert one[6] != two[6]


@pytest.mark.parametrize("text", ["FROM x\nARG A={}\n", "\ufeffARG A={}\nFROM x\nARG A\n"])
def test_a_default_changes_the_key(text):
    assert labels(text.format(1)) != labels(text.format(2))


@pytest.mark.parametrize(
    "text",
    [
        "FROM x\nRUN echo \\\n\n  arg one\n",
        "FROM x\nCOPY <<A <<-'B' /\nARG A\nA\nARG B\n\tB\n",
        "# escape=`\nFROM x\nRUN echo `\n  arg one\n",
    ],
)
def test_text_inside_an_instruction_gets_no_label(text):
    assert list(labels(f"{text}ARG LAST\n")) == [text.count("\n") + 1]


def test_the_copy_has_the_ignore_file_and_the_source_stays(tmp_path):
    files = {"ci/Dev": "FROM x\nARG A\n", "ci/Dev.dockerignore": ".env\n"}
    context = write(tmp_path.resolve() / "src", files)
    copy = keyed_copy(context / "ci/Dev", context, {}, tmp_path / "copy")
    assert "LABEL" in copy.read_text()
    assert copy.with_name("Dev.dockerignore").read_text() == ".env\n"
    assert (context / "ci/Dev").read_text() == files["ci/Dev"]
