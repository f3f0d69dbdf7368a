import builtins
import importlib
import sys

import pytest

from services.lib.runtime.deferred import defer


@pytest.fixture
def loaded(tmp_path, monkeypatch):
    """Return the list of the modules whose code has run."""
    (tmp_path / "put_off").mkdir()
    for name in ("__init__", "inner"):
        text = f"import sys\nsys.loaded.append(__name__)\nVALUE = {name!r}\n"
        (tmp_path / f"put_off/{name}.py").write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    monkeypatch.setattr(sys, "loaded", [], raising=False)
    defer("put_off", "put_off.inner", "put_off_and_absent")
    yield sys.loaded
    for name in ("put_off", "put_off.inner"):
        sys.modules.pop(name, None)


def test_a_module_loads_once_and_only_when_it_is_used(loaded):
    for _ in range(2):
        package = builtins.__import__("put_off", fromlist=["inner"])
    assert loaded == []
    assert (package.inner.VALUE, loaded) == ("inner", ["put_off.inner"])
    assert (package.VALUE, package.VALUE) == ("__init__", "__init__")
    assert not hasattr(package, "other")
    assert loaded == ["put_off.inner", "put_off"]


def test_a_missing_module_fails_at_its_import(loaded):
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("put_off_and_absent")
