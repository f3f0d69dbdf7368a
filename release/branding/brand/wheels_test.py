import zipfile
from types import SimpleNamespace

import pytest

from release.branding.brand import wheels
from tools.debian import lock
from tools.debian.deb import Deb


def wheel(directory, name, requires=""):
    info = f"{name}-1.0.dist-info"
    contents = {
        f"{name}.py": "def main(): pass\n",
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n{requires}",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{info}/entry_points.txt": f"[console_scripts]\n{name} = {name}:main\n",
    }
    contents[f"{info}/RECORD"] = "".join(f"{path},,\n" for path in contents)
    with zipfile.ZipFile(directory / f"{name}-1.0-py3-none-any.whl", "w") as archive:
        for path, text in contents.items():
            archive.writestr(path, text)


@pytest.fixture
def update(tmp_path, monkeypatch):
    (tmp_path / "packages").mkdir()
    (index := tmp_path / "index").mkdir()
    wheel(index, "modern")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(index))
    python = SimpleNamespace(name="python3", version="3.13.5-1")
    monkeypatch.setattr(lock, "load", lambda _: SimpleNamespace(packages=[python]))

    def run(*packages):
        brand = SimpleNamespace(directory=tmp_path, packages=packages)
        wheels.update(tmp_path, brand, ["amd64"], keep_versions=True)
        return wheels.packaged(tmp_path, "amd64")

    return run


@pytest.mark.costly
def test_a_wheel_gets_the_dependencies_that_it_has_on_the_images_python(update, tmp_path):
    requires = 'Requires-Dist: modern; python_version >= "3.13"\n'
    requires += 'Requires-Dist: backport; python_version < "3.13"\n'
    wheel(tmp_path / "packages", "app", requires)

    app, modern = update("packages/app-1.0-py3-none-any.whl")

    assert modern == "packages/pypi-modern_1.0_amd64.deb"
    with Deb(tmp_path / app).data() as tar:
        found = {file.name: tar.extractfile(file).read() for file in tar if file.isfile()}
    assert found["./usr/bin/app"].startswith(b"#!/usr/bin/python3\n")
    assert "./usr/lib/python3/wheels/app.py" in found
    assert not any(b"/tmp" in data for data in found.values())
    with pytest.raises(wheels.WheelError, match="absent"):
        update("pypi:absent")
    assert wheels.packaged(tmp_path, "amd64") == [app, modern]
    assert update() == []
