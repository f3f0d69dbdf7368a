"""Test that the wheels built from this tree are complete and importable."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

import pytest

from release.contents.wheel import contents
from release.contents.wheel.archive import Wheel
from services.programs import PROGRAMS

ROOT = Path(__file__).resolve().parents[3]

_BLOCK_SOURCE_IMPORTS = """\
import sys
from importlib.abc import MetaPathFinder

class Closed(MetaPathFinder):
    def find_spec(self, name, path, target=None):
        assert name not in ("cli", "release", "services", "tests", "tools"), "not installed"

sys.meta_path.insert(0, Closed())
"""
_ALL = """
import pkgutil, strake
for module in pkgutil.walk_packages(strake.__path__, "strake."):
    __import__(module.name)
    print(module.name)
"""
_BESIDE_OTHERS = """
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import Default

theirs = FileDescriptorProto(name="kv.proto", package="mvccpb")
theirs.message_type.add(name="KeyValue")
Default().Add(theirs)
from strake._services.etcd.api.kv_pb2 import KeyValue
print(KeyValue(key=b"a"))
"""
_UPDATE_SERVER = """
import asyncio, httpx, pathlib
from strake._services.update_server import app, context, options, store

async def main():
    db = await store.database.Database.open(pathlib.Path("server.db"))
    server = app.App(context.Server(db), options.parse(["--data-dir=."]), pathlib.Path())
    transport = httpx.ASGITransport(server)
    async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client:
        for path in ("/", "/ui/app.js", "/api/v1/apps"):
            print((await client.get(path, auth=("", "unknown"))).status_code)
    await db.close()

asyncio.run(main())
"""
_MAIN = """
from strake._cli.installed import main
sys.exit(main())
"""


@pytest.fixture(scope="module")
def wheel() -> Wheel:
    """Build the pure wheel. Pants puts the generated modules next to their sources."""
    import services.etcd.api.kv_pb2 as generated

    assert generated.__file__ is not None
    return contents.strake(ROOT, Path(generated.__file__).parents[3], b"").pure()


@pytest.fixture(scope="module")
def wheel_path(wheel: Wheel, tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("wheel") / wheel.name
    path.write_bytes(wheel.data)
    return path


@pytest.fixture(scope="module")
def site(wheel_path: Path) -> Path:
    """Unpack the wheel, as pip does."""
    with zipfile.ZipFile(wheel_path) as archive:
        archive.extractall(wheel_path.with_name("site"))
    return wheel_path.with_name("site")


def python(wheel_path: Path, program: str, *argv: str | Path) -> subprocess.CompletedProcess[str]:
    """Run Python code that can import the wheel and third-party packages, but not the sources."""
    return subprocess.run(
        [sys.executable, "-c", _BLOCK_SOURCE_IMPORTS + program, *argv],
        env={**os.environ, "PYTHONPATH": os.pathsep.join([str(wheel_path), *sys.path])},
        cwd=wheel_path.parent,
        capture_output=True,
        text=True,
        timeout=300,
    )


@pytest.mark.costly
def test_every_module_can_be_imported(site: Path) -> None:
    done = python(site, _ALL)
    assert done.returncode == 0, done.stderr
    expected = {"strake.etcd.ops", "strake.buildkit.llb", "strake._services.fleet.ctl.help"}
    assert expected <= set(done.stdout.split())


@pytest.mark.costly
@pytest.mark.parametrize("name", PROGRAMS)
def test_programs_print_help(name: str, site: Path) -> None:
    done = python(site, _MAIN, "run", name, "--help")
    assert done.returncode == 0, done.stderr
    assert name in done.stdout and not done.stderr


@pytest.mark.costly
def test_the_version(wheel_path: Path) -> None:
    version = wheel_path.name.split("-")[1]
    assert python(wheel_path, _MAIN, "--version").stdout == f"strake {version}\n"


@pytest.mark.costly
def test_usage_hint_names_the_installed_command(wheel_path: Path) -> None:
    done = python(wheel_path, _MAIN, "run", "ectd")
    assert done.returncode == 2
    assert done.stderr.splitlines()[-1] == "hint: strake run --help"


@pytest.mark.costly
def test_coexists_with_other_etcd_protobuf_messages(wheel_path: Path) -> None:
    done = python(wheel_path, _BESIDE_OTHERS)
    assert done.stdout.strip() == 'key: "a"', done.stderr


@pytest.mark.costly
def test_wheel_contains_no_tests(wheel_path: Path) -> None:
    done = python(
        wheel_path, "import zipfile; print(*zipfile.ZipFile(sys.argv[1]).namelist())", wheel_path
    )
    assert not [name for name in done.stdout.split() if "_test.py" in name or "testkit" in name]


@pytest.mark.costly
def test_the_update_server_has_its_migrations_pages_and_drivers(site: Path) -> None:
    done = python(site, _UPDATE_SERVER)
    assert done.stdout.split() == ["200", "200", "401"], done.stderr
    (metadata,) = site.glob("*.dist-info/METADATA")
    for name in ("aiosqlite", "asyncpg", "greenlet", "httptools", "pyjwt"):
        assert f"Requires-Dist: {name}>=" in metadata.read_text()


def test_entry_points_have_upstream_names() -> None:
    commands = contents.programs(ROOT).pure().data.decode("latin-1")
    assert "etcd = strake._services.etcd.entry_point:main\n" in commands
    assert all(f"\n{name} = strake._services." in commands for name in PROGRAMS)


def test_build_requirements_match_the_pinned_protoc() -> None:
    wanted = (ROOT / "3rdparty/python/grpcio-tools.txt").read_text().splitlines()
    system = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]
    assert set(system["requires"]) <= set(wanted)
