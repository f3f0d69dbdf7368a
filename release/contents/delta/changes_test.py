from release.contents.delta.changes import pair_files


def test_modules_with_numbers_in_their_names_keep_their_partners() -> None:
    names = ("raid0", "raid1", "raid10", "raid456")
    old, new = (
        {f"modules/6.12.{patch}/{name}.ko": f"{name} {patch}".encode() for name in names}
        for patch in (1, 10)
    )
    assert [file.base for file in pair_files(old, new)] == sorted(old)


def test_a_library_is_paired_with_its_previous_version() -> None:
    old = {"libz.so.1.2": b"oldest", "libz.so.1.3": b"old"}
    new = {"libz.so.1.4": b"new", "other": b"new too"}
    assert [file.base for file in pair_files(old, new)] == ["libz.so.1.3", ""]
