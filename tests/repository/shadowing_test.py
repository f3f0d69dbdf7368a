"""No locked package may install a top-level name of ours.

`./pants run` puts the locked packages before the work tree on the import path, so a wheel with a
stray `tools/` directory would replace our package of that name.
"""

import re
from importlib import metadata
from pathlib import Path

LOCK = Path(__file__).resolve().parents[2] / "3rdparty/python/default.lock"
OURS = {"cli", "release", "services", "strake", "tests", "tools"}


def test_no_locked_package_shadows_one_of_ours():
    locked = re.findall(r"^([\w.-]+)==", LOCK.read_text(), re.MULTILINE)
    assert "click" in locked
    installed = {
        (name, file.parts[0].partition(".")[0]) for name in locked for file in metadata.files(name)
    }
    assert sorted((name, top) for name, top in installed if top in OURS) == []
