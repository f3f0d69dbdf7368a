from itertools import pairwise

import pytest

from release.contents import written_notes
from release.contents.written_notes import NotesEdit, new_text
from release.errors import ReleaseError

PORT = "Open port 9100 first."
CORRECTED = "Open port 9101 first."
CODE = "```sh\nufw allow 9100\n\n- reboot\n```"


def edits(*texts):
    return [NotesEdit(before, after) for before, after in pairwise(texts)]


@pytest.mark.parametrize(
    ("known", "versions", "expected"),
    [
        ("Old.\n", ["Old.\n"], ""),
        ("Old.\n", [f"{PORT}\n\nOld.\n"], PORT),
        ("Old.\n", [f"Old.\n{PORT}\n"], PORT),
        ("- old\n", ["- old\n- one\n- two\n"], "- one\n- two"),
        ("Old.\n", [f"\ufeffOld.\r\n\r\n{PORT} \r\n"], PORT),
        ("", [PORT, ""], PORT),
        ("", [PORT, "Reboot twice."], f"{PORT}\n\nReboot twice."),
        ("", ["Opn port 9100 first.", PORT], PORT),
        ("", [PORT, CORRECTED], CORRECTED),
        ("", [PORT, CORRECTED, ""], CORRECTED),
        ("", [PORT, CORRECTED, PORT, ""], PORT),
        ("", [PORT, "", CORRECTED], f"{PORT}\n\n{CORRECTED}"),
        ("", [PORT, f"{PORT}\n\n{CORRECTED}", CORRECTED], f"{PORT}\n\n{CORRECTED}"),
        (
            "",
            [f"- Open port 80 first.\n- {PORT}", f"- {CORRECTED}"],
            f"- Open port 80 first.\n- {CORRECTED}",
        ),
        ("Old.\n", [f"Old.\n{PORT}", f"Old.\n{CORRECTED}"], CORRECTED),
        (PORT, [CORRECTED], CORRECTED),
        (CORRECTED, [PORT, CORRECTED], ""),
        ("", [PORT, f"{PORT}\nThen reboot."], f"{PORT}\nThen reboot."),
        ("", [PORT, "", PORT], PORT),
        (CODE, [f"{CODE}\n\nAgain:\n\n{CODE}"], f"Again:\n\n{CODE}"),
        ("", ["Red \x1b[31m."], "Red [31m."),
    ],
)
def test_the_text_that_a_file_has_gained(known, versions, expected):
    assert new_text(known, versions, edits(known, *versions)) == expected


def test_text_between_two_cuts_counts_only_as_a_correction():
    assert new_text("", [PORT, ""], edits("", PORT, CORRECTED, "")) == CORRECTED
    assert new_text("", [""], edits("", PORT, "")) == ""


def test_reverted_text_is_left_out_until_it_returns():
    history = [*edits("", PORT), NotesEdit(PORT, "", is_revert=True)]
    assert new_text("", [PORT, ""], history) == ""
    assert new_text("", [PORT, "", PORT, ""], history + edits("", PORT, "")) == PORT


def test_a_reverted_correction_brings_the_first_form_back():
    history = [*edits("", PORT, CORRECTED), NotesEdit(CORRECTED, PORT, is_revert=True)]
    assert new_text("", [PORT, CORRECTED, ""], history + edits(PORT, "")) == PORT


@pytest.mark.parametrize(
    ("content", "cause"),
    [(b"caf\xe9", "UTF-8"), (b"x" * (1 << 19), "larger than 256 KiB")],
    ids=["latin", "large"],
)
def test_a_file_that_cannot_be_published_is_named(tmp_path, content, cause):
    (tmp_path / written_notes.FILE).write_bytes(content)
    with pytest.raises(ReleaseError, match=cause):
        written_notes.require_readable(tmp_path)
