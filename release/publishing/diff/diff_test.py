import hashlib
import json
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from release.assurance.audit.testkit import cyclonedx, with_driver
from release.manifest import Manifest, describe_file
from release.publishing.diff import (
    Change,
    DownloadSize,
    ReleaseContents,
    ReleaseDiff,
    compare,
    download_size,
    from_directory,
    read_slot,
    render,
    render_page,
    with_line_diffs,
)
from release.publishing.diff.line_diffs import MAX_FILE_SIZE
from release.publishing.diff.load import DiffError
from release.publishing.diff.summary import summary
from release.publishing.site.testkit import parse
from release.publishing.theme import Theme
from release.repository import Payload
from release.workflows.cut.testkit import write_tar
from services.lib.release.version import Version, parse_version
from services.lib.trust.file_names import MANIFEST
from tests.harness.programs import package_tree
from tools.vm.programs import Programs


def package(version: str, changes: list[Any] | None = None, source: str = "openssl") -> Any:
    return {
        "version": version,
        "source": source,
        "source_version": version,
        "changes": changes or [],
    }


def file(digest: str = "ab", size: int = 10, mode: str = "0755") -> Any:
    return {"kind": "file", "uid": 0, "gid": 0, "mode": mode, "size": size, "sha256": digest * 32}


def program(**more: Any) -> Any:
    return {"kind": "pie", "relro": "full", "stack": "nx", "needed": ["libc.so.6"], **more}


BEFORE = ReleaseContents(
    name="Acme 324.0.0",
    sizes={"disk": 100, "slot": 50},
    packages={"libssl3": package("3.5.1"), "openssl": package("3.5.1"), "vi": package("9")},
    files={
        "usr/bin/a": file(),
        "usr/bin/gone": file(),
        "etc": {"kind": "dir", "uid": 0, "gid": 0, "mode": "0755"},
        "etc/systemd/system/multi-user.target.wants/a.service": {
            "kind": "link",
            "target": "/usr/lib/systemd/system/a.service",
        },
    },
    kernel={"NFS_FS": "n", "EXT4_FS": "y", "OLD": "y"},
    elf={"/usr/bin/a": program()},
    symbols={"usr/lib/l.so.1": ("one", "two")},
)


FACE = Theme("Acme")


def changes(after: ReleaseContents, key: str) -> list[tuple[str, str, str]]:
    (section,) = (s for s in compare(BEFORE, after).sections if s.key == key)
    return [(c.name, c.before, c.after) for c in section.changes]


def test_a_release_does_not_differ_from_itself() -> None:
    found = compare(BEFORE, BEFORE)
    assert found.is_empty
    assert render(found) == "Acme 324.0.0 -> Acme 324.0.0\nno changes"
    assert "No changes" in render_page(found, FACE)


def test_packages() -> None:
    after = replace(BEFORE, packages={**BEFORE.packages, "vi": package("8"), "jq": package("1")})
    assert changes(after, "packages") == [("jq", "", "1"), ("vi", "9", "8")]
    assert changes(replace(BEFORE, packages={}), "packages")[0] == ("libssl3", "3.5.1", "")


def test_security_fixes_are_listed_once() -> None:
    log = [["3.5.3", ["CVE-2026-3"]], ["3.5.2", ["CVE-2026-1", "CVE-2026-2"]], ["3.5.1", ["CVE-2"]]]
    after = replace(
        BEFORE,
        packages={"libssl3": package("3.5.2", log), "openssl": package("3.5.2", log)},
    )
    assert changes(after, "security") == [
        ("CVE-2026-1", "", "fixed in openssl"),
        ("CVE-2026-2", "", "fixed in openssl"),
    ]


def test_a_downgrade_fixes_nothing() -> None:
    log = [["3.5.1", ["CVE-2026-1"]]]
    after = replace(BEFORE, packages={"openssl": package("3.5.0", log)})
    assert changes(after, "security") == []


def test_a_downgrade_loses_fixes() -> None:
    log = [["3.5.2", ["CVE-2026-2"]], ["3.5.1", ["CVE-2026-1"]]]
    newer = replace(BEFORE, packages={"openssl": package("3.5.2", log)})
    older = replace(BEFORE, packages={"openssl": package("3.5.1", log[1:])})
    found = compare(newer, older)
    (section,) = (each for each in found.sections if each.key == "security")
    assert [(c.name, c.before, c.after, c.kind) for c in section.changes] == [
        ("CVE-2026-2", "fixed in openssl", "", "removed")
    ]


def test_kernel_options() -> None:
    after = replace(BEFORE, kernel={"NFS_FS": "y", "EXT4_FS": "y", "NEW": "m"})
    assert changes(after, "kernel") == [("NEW", "", "m"), ("NFS_FS", "n", "y"), ("OLD", "y", "")]


def test_units() -> None:
    links = {
        "etc/systemd/system/sockets.target.wants/b.socket": {"kind": "link", "target": "/b"},
        "usr/lib/systemd/user/default.target.wants/c.service": {"kind": "link", "target": "/c"},
    }
    assert changes(replace(BEFORE, files=links), "units") == [
        ("a.service", "by multi-user.target", ""),
        ("b.socket", "", "by sockets.target"),
        ("c.service (user)", "", "by default.target"),
    ]


def test_hardening_and_libraries() -> None:
    after = replace(BEFORE, elf={"/usr/bin/a": program(relro="partial", needed=["libm.so.6"])})
    assert changes(after, "elf") == [
        ("/usr/bin/a", "kind pie, relro full, stack nx", "kind pie, relro partial, stack nx"),
        ("/usr/bin/a needs", "libc.so.6", "libm.so.6"),
    ]


def test_symbols() -> None:
    names = ("two", *(f"new{n}" for n in range(8)))
    after = replace(BEFORE, symbols={"usr/lib/l.so.1": names})
    assert changes(after, "symbols") == [
        ("usr/lib/l.so.1", "without one", "with new0, new1, new2, new3, new4, new5 and 2 more")
    ]


@pytest.mark.parametrize(
    ("entry", "shown"),
    [
        (file("cd"), "10 bytes, 0755, content changed"),
        (file("cd", size=2000), "2,000 bytes, 0755"),
        (file(mode="4755"), "10 bytes, 4755"),
        ({**file(), "uid": 7}, "10 bytes, 0755, owner 7:0"),
        ({"kind": "link", "target": "b"}, "link to b"),
    ],
    ids=["content", "size", "mode", "owner", "kind"],
)
def test_files(entry: Any, shown: str) -> None:
    after = replace(BEFORE, files={**BEFORE.files, "usr/bin/a": entry})
    assert changes(after, "files") == [("usr/bin/a", "10 bytes, 0755", shown)]


def test_sizes() -> None:
    after = replace(BEFORE, sizes={"disk": 2110, "slot": 50, "iso": 1})
    assert changes(after, "sizes") == [
        ("disk", "100 bytes", "2,110 bytes (+2,010)"),
        ("iso", "", "1 bytes"),
    ]


def many() -> ReleaseDiff:
    kernel = {f"OPTION_{n:03}": "y" for n in range(100)}
    return compare(BEFORE, replace(BEFORE, name="<Acme> & 325", kernel=kernel))


def test_text_output_is_truncated_with_a_notice() -> None:
    lines = render(many(), 10).splitlines()
    assert lines[0] == "Acme 324.0.0 -> <Acme> & 325"
    assert "Kernel options (103)" in lines
    assert "  - EXT4_FS: y" in lines
    assert lines[-3] == "  … 93 more, shown with --all"
    assert lines[-1].startswith("unchanged: security fixes, packages, kernel modules, hardening")
    assert "more, shown" not in render(many(), None)


def test_the_page_is_well_formed_and_escaped() -> None:
    parsed = parse(render_page(many(), FACE))
    assert len(parsed.within("kernel", "li")) == 103
    assert "Acme 324.0.0 → <Acme> & 325" in parsed.text


def test_the_summary_lists_changed_and_unchanged_categories() -> None:
    log = [["3.5.2", [f"CVE-2026-{number}" for number in range(1, 7)]], ["3.5.1", []]]
    packages = {**BEFORE.packages, "openssl": package("3.5.2", log)}
    elf = {"/usr/bin/a": program(relro="partial", needed=["libm.so.6"])}
    after = replace(BEFORE, packages=packages, elf=elf)
    assert [(row.title, row.text) for row in summary(compare(BEFORE, after))] == [
        ("Security fixes", "6: CVE-2026-1, CVE-2026-2, CVE-2026-3, CVE-2026-4 and 2 more"),
        ("Packages", "openssl 3.5.1 → 3.5.2"),
        ("Kernel options", "unchanged"),
        ("Hardening", "/usr/bin/a (changed)"),
        ("Units", "unchanged"),
    ]
    lost = summary(compare(after, replace(BEFORE, packages=BEFORE.packages)))
    assert lost[0].text.startswith("6 LOST: CVE-2026-1, ")


def texts(tmp_path: Path, version: str, files: dict[str, bytes]) -> tuple[ReleaseContents, Path]:
    """Return a release with the given files, and a placeholder path for its root slot."""
    slot = tmp_path / version
    listed = {
        path: {**file(size=len(data)), "sha256": hashlib.sha256(data).hexdigest()}
        for path, data in files.items()
    }
    made = replace(BEFORE, files=listed, payload=Payload(parse_version(version), slot, slot))
    return made, slot


def test_changed_lines_of_small_text_files_are_shown(tmp_path: Path) -> None:
    old = {
        "etc/issue": b"Acme 324.0.0\n",
        "unit": b"[Unit]\nDescription=<a>\n",
        "program": b"\0a",
        "large": b"a" * MAX_FILE_SIZE + b"a",
        "forged": b"a",
    }
    new = {
        "etc/issue": b"Acme 325.0.0\n",
        "unit": b"[Unit]\nDescription=<b>\nX=1\n",
        "program": b"\0b",
        "large": b"b" * MAX_FILE_SIZE + b"b",
        "forged": b"b",
    }
    (before, one), (after, two) = texts(tmp_path, "324.0.0", old), texts(tmp_path, "325.0.0", new)
    slots = {one: old, two: {**new, "forged": b"other"}}
    requested: list[str] = []

    def read(slot: Path, paths: Sequence[str]) -> dict[str, bytes]:
        requested.extend(paths)
        return {path: slots[slot][path] for path in paths}

    unit = {**after.files["unit"], "mode": "4755"}
    after = replace(after, files={**after.files, "unit": unit})
    found = with_line_diffs(compare(before, after), before, after, read)
    assert "large" not in requested
    assert [change.name for change in found.version_only] == ["etc/issue"]
    lines = {change.name: change.lines for change in found.section("files").changes}
    access = "-owner and mode: 0:0 0755", "+owner and mode: 0:0 4755"
    expected = (*access, "-Description=<a>", "+Description=<b>", "+X=1")
    assert lines == {"unit": expected, "program": (), "large": (), "forged": ()}
    shown = render(found)
    assert "4755\n      -Description=<a>\n      +Description=<b>\n      +X=1\n" in shown
    assert "only the version string changed: etc/issue" in shown
    parsed = parse(render_page(found, FACE))
    assert "+Description=<b>" in parsed.text
    assert "Only the version string changed" in parsed.text
    assert found.as_json()["versioned"]


def test_files_are_read_out_of_a_slot(tmp_path: Path) -> None:
    programs = Programs(package_tree("mkimage"))
    tar, slot = tmp_path / "tar", tmp_path / "slot"
    write_tar(tar, {"etc/issue": "Acme\n", "etc/a b'$x": "odd\n"})
    programs.run("mkfs.erofs", "--quiet", "--tar=f", slot, tar)
    found = read_slot(slot, ["etc/issue", "etc/none", "etc/a b'$x"])
    assert found == {"etc/issue": b"Acme\n", "etc/none": b"", "etc/a b'$x": b"odd\n"}


def test_json_has_every_section() -> None:
    document = json.loads(json.dumps(many().as_json()))
    assert document["kernel"][0] == {
        "name": "EXT4_FS",
        "before": "y",
        "after": "",
        "kind": "removed",
    }
    assert document["packages"] == []


def write(directory: Path, damaged: bool = False, sboms: Any = ()) -> Path:
    directory.mkdir()
    files: dict[str, Any] = {
        "packages": {"packages": {"a": package("1")}},
        "files": [{"path": "etc", "kind": "dir", "uid": 0, "gid": 0, "mode": "0755"}],
        "kernel-facts": {"symbols": {"A": "y"}},
        "elf": {"files": {}},
        "symbols": {"l.so": ["x"]},
    }
    artifacts = []
    for kind, content in files.items():
        (directory / f"{kind}.json").write_text(json.dumps(content))
        artifacts.append(describe_file(directory / f"{kind}.json", kind))
    for name, kind, data in sboms:
        (directory / name).write_bytes(data)
        artifacts.append(describe_file(directory / name, kind))
    manifest = Manifest(Version(1, 0, 0), tuple(artifacts), {"name": "Acme"})
    (directory / MANIFEST).write_bytes(manifest.encode())
    if damaged:
        (directory / "elf.json").write_text("{}")
    return directory


def test_a_directory_is_read(tmp_path: Path) -> None:
    found = from_directory(write(tmp_path / "one"))
    assert found.name == "Acme 1.0.0"
    assert found.kernel == {"A": "y"}
    assert found.symbols == {"l.so": ("x",)}


def test_a_brands_kernel_modules_are_compared(tmp_path: Path) -> None:
    def release(name: str, fan: bytes, cam: str) -> ReleaseContents:
        metal = with_driver(cyclonedx([]), "fan", "acme-kernel-module-fan", "1.0.0", module=fan)
        metal = with_driver(metal, "led", "acme-kernel-module-led", "1.0.0")
        video = with_driver(cyclonedx([], ""), "cam", "cam-dkms", cam)
        sboms = [("metal", "metal-sbom-cyclonedx", metal), ("video", "sysext-cyclonedx", video)]
        return from_directory(write(tmp_path / name, sboms=sboms))

    old, new = release("old", b"one", "2.1"), release("new", b"two", "2.2")
    found = compare(old, new)
    cam, fan = found.section("modules").changes
    assert (cam.name, cam.before[:5], cam.after[:5]) == ("cam", "2.1, ", "2.2, ")
    assert (fan.name, fan.kind) == ("fan", "changed")
    assert "1.0.0" not in fan.after, "the release's version would make it change every time"
    assert "Kernel modules (2)" in render(found)
    assert "cam (changed), fan (changed)" in [row.text for row in summary(found)]
    without = compare(new, from_directory(write(tmp_path / "none")))
    assert [each.kind for each in without.section("modules").changes] == ["removed"] * 3


def payload(directory: Path, version: Version, blocks: bytes) -> Payload:
    """Create a root slot with one block per letter, and a UKI of 100 bytes."""
    paths = directory / f"{version}.root", directory / f"{version}.efi"
    paths[0].write_bytes(b"".join(bytes([letter]) * 4096 for letter in blocks))
    paths[1].write_bytes(bytes(100))
    return Payload(version, *paths)


def test_download_size(tmp_path: Path) -> None:
    one, two = Version(1, 0, 0), Version(2, 0, 0)
    old = replace(BEFORE, payload=payload(tmp_path, one, b"abcd"))
    new = replace(BEFORE, kernel={}, payload=payload(tmp_path, two, b"aXcYb"))
    assert download_size(old, new) == DownloadSize(2 * 4096 + 100, published=False)
    found = compare(old, replace(new, deltas={one: 1234}), DownloadSize(1234, published=True))
    assert download_size(old, replace(new, deltas={one: 1234})) == found.update
    assert "update download: 1,234 bytes (published delta)" in render(found)
    assert "Update download: 1,234 bytes (published delta)." in render_page(found, FACE)
    assert found.as_json()["update"] == {"bytes": 1234, "published": True}
    assert download_size(old, BEFORE) is None
    assert compare(old, BEFORE).as_json()["update"] is None


def test_a_damaged_artifact_is_detected(tmp_path: Path) -> None:
    with pytest.raises(DiffError, match="elf.json does not match its digest"):
        from_directory(write(tmp_path / "one", damaged=True))


def test_kinds_of_changes() -> None:
    kinds = [Change("x", *pair).kind for pair in (("", "a"), ("a", ""), ("a", "b"))]
    assert kinds == ["added", "removed", "changed"]
