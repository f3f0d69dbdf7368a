from pathlib import Path
from typing import Any

import pytest

from tools.vm import kept, launch
from tools.vm.image import Image
from tools.vm.launch import Options
from tools.vm.spec import Disk


@pytest.fixture
def prepare_disk(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Any:
    """Return a function that prepares a disk and returns its contents and the notices."""

    def unpacked(image: Image, cache: Path, _: object) -> Path:
        cache.mkdir(exist_ok=True)
        (cache / image.disk).touch()
        return cache / image.disk

    def carry_over(old: Path, _: Path, target: Path, *rest: object) -> None:
        target.write_text(f"moved {old.read_text()}")

    def overlay(_: Path, target: Path, *rest: object) -> Disk:
        target.write_text("new")
        return Disk(target)

    monkeypatch.setattr(launch, "raw_disk", unpacked)
    monkeypatch.setattr(launch, "overlay", overlay)
    monkeypatch.setattr(kept, "carry_over", carry_over)

    def make(name: str, options: Options, brand: str = "acme") -> tuple[str, list[str]]:
        image = Image(Path(f"{name}.raw"), None, None, None, "", brand=brand)
        notices: list[str] = []
        programs: Any = None
        disk = launch._disk(image, options, programs, tmp_path, tmp_path, notices.append)
        return disk.path.read_text(), notices

    return make


def use(directory: Path) -> None:
    for disk in directory.glob("disk-*.qcow2"):
        disk.write_text("used")


def test_disk_is_discarded_by_default(prepare_disk: Any, tmp_path: Path) -> None:
    assert prepare_disk("a", Options()) == ("new", [])
    use(tmp_path)
    assert prepare_disk("a", Options()) == ("new", [])


def test_a_disk_is_kept(prepare_disk: Any, tmp_path: Path) -> None:
    prepare_disk("a", Options())
    use(tmp_path)
    assert prepare_disk("a", Options(keep=True)) == ("used", [])


def test_size_of_a_kept_disk_is_ignored_with_a_notice(prepare_disk: Any, tmp_path: Path) -> None:
    prepare_disk("a", Options())
    use(tmp_path)
    content, notices = prepare_disk("a", Options(keep=True, disk_size=9000))
    assert content == "used"
    assert notices == ["ignoring the disk size: an existing disk is not resized"]


def test_the_data_follows_a_changed_image_and_back(prepare_disk: Any, tmp_path: Path) -> None:
    prepare_disk("a", Options())
    use(tmp_path)
    assert prepare_disk("b", Options(keep=True))[0] == "moved used"
    assert prepare_disk("a", Options(keep=True))[0] == "moved moved used"
    assert [raw.stat().st_nlink for raw in sorted((tmp_path / "images").iterdir())] == [2, 1]


def test_another_brand_gets_a_disk_of_its_own(prepare_disk: Any, tmp_path: Path) -> None:
    prepare_disk("a", Options())
    use(tmp_path)
    content, notices = prepare_disk("b", Options(keep=True), "other")
    assert content == "new"
    assert notices[0].startswith("creating a new disk: there is no saved disk for this system; ")
    assert prepare_disk("a", Options(keep=True)) == ("used", [])
