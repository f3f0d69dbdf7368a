"""Clones share one store, so the daemon of one must not shrink it during a run in another."""

import runpy
import sys
from unittest.mock import Mock

PANTS_MODULES = ("bin.pants_env_vars", "bin.pants_loader", "pantsd.process_manager")


def test_a_daemon_shrinks_the_store_only_while_no_run_uses_it(tmp_path, monkeypatch):
    monkeypatch.setenv("PANTS_LOCAL_STORE_DIR", str(tmp_path))
    monkeypatch.setattr(sys, "path", ["", "", *sys.path])  # The launcher removes the first entry.
    for name in PANTS_MODULES:
        monkeypatch.setitem(sys.modules, f"pants.{name}", Mock())
    daemon, client = (runpy.run_path("build-support/run_pants.py") for _ in range(2))
    collections = []
    collect = daemon["_between_runs"](collections.append)

    collect("while idle")
    client["_use_store"]()
    collect("during a run")

    assert collections == ["while idle"]
