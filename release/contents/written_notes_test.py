import pytest

from release.contents import written_notes
from release.contents.written_notes import SINGLE_FILE, markdown_problem, new_text, publishable
from release.errors import ReleaseError
from services.lib.release.version import parse_version

A, B = "release-notes/a.md", "release-notes/b.md"
ISSUE = "release-notes/401.0.0-known-issue.md"
MPT, MEGA = "Removes the driver mpt3sas.", "Removes the driver megaraid."


def text(known, *released, later=(), since="400.0.0", version="403.0.0", reverted=()):
    versions = parse_version(since), parse_version(version)
    return new_text(known, released, later, versions, reverted)


@pytest.mark.parametrize(
    ("known", "released", "expected"),
    [
        ({A: MPT}, [{A: MPT}], ""),
        ({}, [{A: MPT}, {B: MEGA}], f"{MPT}\n\n{MEGA}"),
        ({}, [{A: MPT}, {A: MEGA}], MEGA),
        ({A: MPT}, [{A: MEGA}], ""),
        ({}, [{A: MPT}, {}, {A: MEGA}], f"{MPT}\n\n{MEGA}"),
        ({A: MPT}, [{B: MPT}], ""),
        ({}, [{A: MPT}, {B: MPT}, {B: MEGA}], MEGA),
        ({A: MPT}, [{}, {A: MPT}], ""),
        ({}, [{A: "## Known issues\n\n- one\n\n\n- one"}], "## Known issues\n\n- one\n\n\n- one"),
        ({SINGLE_FILE: "Old."}, [{SINGLE_FILE: f"Old.\n{MPT}"}, {}], MPT),
        ({SINGLE_FILE: "Old."}, [{SINGLE_FILE: "Old."}, {A: MPT}], MPT),
        ({}, [{SINGLE_FILE: MPT}, {SINGLE_FILE: MEGA}], f"{MPT}\n\n{MEGA}"),
        ({SINGLE_FILE: "# A\n# B"}, [{SINGLE_FILE: "# A\n- a\n# B"}], "# A\n- a\n# B"),
    ],
)
def test_a_channel_gets_the_notes_that_its_release_lacked(known, released, expected):
    assert text(known, *released) == expected


def test_only_a_revert_takes_a_released_note_back():
    assert text({}, {A: MPT}, {}, reverted=[A]) == ""
    assert text({}, {A: MPT}, {A: MEGA}, {A: MPT}, reverted=[A]) == MPT


def test_a_later_commit_corrects_a_note_but_adds_only_one_that_names_the_release():
    assert text({}, {A: MPT}, later=[{A: MEGA, B: "Next."}]) == MEGA
    assert text({}, {A: MPT}, later=[{}, {A: MEGA}]) == MPT
    assert text({}, {}, later=[{ISSUE: MPT}], version="401.0.0") == MPT
    assert text({}, {}, {ISSUE: MPT}) == MPT
    assert text({}, {ISSUE: MPT}, since="401.0.0") == ""


def test_only_colours_and_controls_are_removed():
    kept = "ports 80\u202f443, 9100\u30009200,\u00a0\u06cc\u200c\u0634 \U0001fae9\n\n\tcode  \nend"
    assert publishable(f"\ufeff{kept}\r\n") == kept
    assert publishable("\x1b[32mgreen\x1b[0m\x07.") == "green ."


@pytest.mark.parametrize(
    ("note", "problem"),
    [
        ("a <!-- internal -->", "comment"),
        ("```sh\nls", "without an end"),
        ("````\n```\n", "without an end"),
        ("`<!--` and\n```xml\n<!-- a -->\n```\n```inline```", ""),
    ],
)
def test_comments_and_open_fences(note, problem):
    assert problem in markdown_problem(note)
    assert bool(problem) == bool(markdown_problem(note))


@pytest.mark.parametrize(
    ("content", "cause"),
    [(b"caf\xe9", "UTF-8"), (b"x" * (2 << 20), "larger than 1 MiB")],
    ids=["latin", "large"],
)
def test_a_file_that_cannot_be_published_is_named(tmp_path, content, cause):
    (tmp_path / written_notes.DIRECTORY).mkdir()
    (tmp_path / A).write_bytes(content)
    with pytest.raises(ReleaseError, match=cause):
        written_notes.require_publishable(tmp_path)
