"""Detection of unused Python modules, in small fake images."""

from pathlib import Path

import pytest

from release.workflows.cut import CutError, cut
from release.workflows.cut.modules import PAYLOAD, unused
from release.workflows.cut.testkit import FakeTree, assert_nothing_published, write_tar
from tools.image import tree_step

ENGINE = {"services/__init__.py": "", "services/engine/__init__.py": ""}
UNIT = "usr/lib/systemd/system/engine.service"


def unused_paths(directory: Path, modules: dict[str, str], programs: dict[str, str]) -> list[str]:
    """Return the unused paths, relative to `PAYLOAD`. Only `services` is first-party code."""
    (directory / "sources/services").mkdir(parents=True)
    files = {f"{PAYLOAD}/{path}": text for path, text in modules.items()}
    write_tar(directory / "root.tar", files | programs)
    paths = unused(directory / "root.tar", directory / "sources")
    return [path.removeprefix(f"{PAYLOAD}/") for path in paths]


@pytest.mark.parametrize(
    ("path", "text"),
    [
        pytest.param(UNIT, "[Service]\nExecStart=/usr/bin/python3 -m services.engine\n", id="unit"),
        pytest.param(
            UNIT, "ExecStart=python3 -P -X utf8 \\\n  -m services.engine -v\n", id="flags"
        ),
        pytest.param(
            "usr/lib/strake/engine",
            '#!/bin/sh\nPYTHONPATH=/x exec python3.13 -m services.engine "$@"\n',
            id="launcher",
        ),
        pytest.param(
            "usr/bin/ctl", "exec /usr/lib/strake/run services.engine $1\n", id="passed on"
        ),
        pytest.param(
            "usr/share/dbus-1/system-services/x.service",
            "Exec=/usr/bin/python3 -m services.engine\n",
            id="bus",
        ),
        pytest.param(
            "usr/bin/engine",
            "#!/usr/bin/python3\nfrom services.engine import __main__\n",
            id="script",
        ),
        pytest.param(
            UNIT,
            f"ExecStart=python3 /{PAYLOAD}/services/engine/__main__.py\n",
            id="path of a module",
        ),
    ],
)
def test_entry_points_are_recognized(tmp_path: Path, path: str, text: str) -> None:
    modules = {
        **ENGINE,
        "services/engine/__main__.py": "from services.engine import core",
        "services/engine/core.py": "",
        "services/engine/spare.py": "",
    }
    assert unused_paths(tmp_path, modules, {path: text}) == ["services/engine/spare.py"]


def test_imports_are_followed(tmp_path: Path) -> None:
    """Relative, lazy, dynamic and TYPE_CHECKING imports count. Imports in comments do not."""
    main = """
from typing import TYPE_CHECKING
from . import near
from .far.away import thing
if TYPE_CHECKING:
    from services.engine import typed
def later():
    import importlib, services.engine.late
    importlib.import_module("services.engine.named")
    importlib.import_module(f"services.engine.any.{command}")
    importlib.import_module(f"services.engine.{name}.feature")
    run([sys.executable, "-m", "services.engine.child"])
    ssh("sudo /usr/lib/strake/run services.engine.remote")
COMMANDS = in_package("services.engine.commands", Command("go", handler="moves:go"))
TABLE = {"verb": "services.engine.listed", "help": "see services.engine.commented"}
# import services.engine.commented
"""
    names = ["near", "typed", "late", "named", "child", "listed", "commented"]
    modules = {
        **ENGINE,
        "services/engine/__main__.py": main,
        "services/engine/far/__init__.py": "from ..deep import x",
        "services/engine/far/away.py": "",
        "services/engine/far/feature.py": "",
        "services/engine/remote/__init__.py": "",
        "services/engine/remote/__main__.py": "",
        "services/engine/deep.py": "",
        "services/engine/commands/__init__.py": "",
        "services/engine/commands/moves.py": "",
        "services/engine/any/__init__.py": "",
        "services/engine/any/start.py": "",
        "services/engine/any/more/__init__.py": "",
        "services/engine/any/more/stop.py": "",
        **{f"services/engine/{name}.py": "" for name in names},
    }
    programs = {UNIT: "ExecStart=python3 -m services.engine"}
    assert unused_paths(tmp_path, modules, programs) == [
        "services/engine/any/more/stop.py",
        "services/engine/commented.py",
    ]


def test_packages(tmp_path: Path) -> None:
    """A third-party package counts as used as a whole. An unused package is reported once."""
    modules = {
        **ENGINE,
        "services/engine/__main__.py": "import web.client",
        "services/store/__init__.py": "",
        "services/store/log.py": "",
        "services/store/deep/down.py": "",
        "web/__init__.py": "",
        "web/client.py": "import six",
        "web/server.py": "",
        "web-1.0.dist-info/METADATA": "",
        "six.py": "",
        "seven.py": "",
        "eight/__init__.py": "",
        "eight/more.py": "",
    }
    programs = {UNIT: "ExecStart=python3 -m services.engine"}
    assert unused_paths(tmp_path, modules, programs) == ["eight", "services/store", "seven.py"]


def test_a_library_of_compiled_modules_is_not_a_module(tmp_path: Path) -> None:
    modules = ENGINE | {"services/engine/native/modules-3.13.so": ""}
    assert unused_paths(tmp_path, modules, {UNIT: "ExecStart=python3 -m services.engine"}) == []


def test_an_image_without_modules(tmp_path: Path) -> None:
    assert unused_paths(tmp_path, {}, {"usr/bin/x": "#!/usr/bin/python3\nimport sys\n"}) == []


def test_a_cut_fails_on_unused_modules(tree: FakeTree) -> None:
    tree.image[f"{PAYLOAD}/services/spare.py"] = ""
    with pytest.raises(
        CutError, match=f"modules: no program in the image imports /{PAYLOAD}/services"
    ):
        cut(tree.request(), tree.effects())
    assert_nothing_published(tree)


def test_the_module_directory_matches_the_image() -> None:
    assert PAYLOAD == tree_step.PAYLOAD
