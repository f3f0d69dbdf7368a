import zipfile
from pathlib import Path

import pytest

from tools.wheel_licences import FILE, licence, load, pins, read_wheel_licences, render

_OSI = "Classifier: License :: OSI Approved ::"


@pytest.mark.parametrize(
    ("fields", "expression"),
    [
        pytest.param("License-Expression: MIT AND Apache-2.0", "MIT AND Apache-2.0", id="PEP 639"),
        pytest.param("License: Apache License 2.0", "Apache-2.0", id="field"),
        pytest.param(f"License: see LICENSE\n{_OSI} MIT License", "MIT", id="classifier"),
        pytest.param(f"{_OSI} BSD License", "", id="which BSD licence?"),
        pytest.param(
            f"License: MIT\n{_OSI} MIT License\n{_OSI} Apache Software License", "", id="and, or?"
        ),
        pytest.param("Classifier: License :: Public Domain", "", id="none of OSI's"),
        pytest.param("Summary: License: MIT", "", id="nothing"),
    ],
)
def test_licences(fields: str, expression: str) -> None:
    text = f"Metadata-Version: 2.1\nName: x\n{fields}\n\nLicense: in the text\n"
    assert licence(text) == expression


def test_wheels(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "Zope.Interface-7.0-py3-none-any.whl", "w") as wheel:
        wheel.writestr("Zope.Interface-7.0.dist-info/METADATA", "Name: x\nLicense: MIT\n\n")
    assert list(read_wheel_licences(tmp_path)) == [("zope-interface==7.0", "MIT")]


def test_licences_file_round_trip(tmp_path: Path) -> None:
    lock = "b==2 \\\n    --hash=sha256:22\na-x==1.0 \\\n    --hash=sha256:ee\n"
    assert pins(lock) == ["b==2", "a-x==1.0"]
    path = tmp_path / FILE
    assert load(path) == {}
    path.write_text(render({"b==2": "MIT", "gone==1": "MIT"}, pins(lock) * 2))
    assert load(path) == {"a-x==1.0": "", "b==2": "MIT"}
    assert path.read_text().splitlines()[1:] == ['"a-x==1.0" = ""', '"b==2" = "MIT"']


def test_licences_file_covers_every_locked_package() -> None:
    folder = Path(__file__).resolve().parents[1] / "3rdparty/python"
    listed = load(folder / FILE)
    locked = {pin for lock in folder.glob("*.lock") for pin in pins(lock.read_text())}
    assert locked
    assert sorted(locked - listed.keys()) == []
