"""Run Pants with changes that speed up its start, and that long builds and used clones need."""

import contextlib
import fcntl
import functools
import gc
import os
import re
import sys
import types

del sys.path[0]  # this directory, which Pants would pass on to pantsd

from pants.bin.pants_env_vars import DAEMON_ENTRYPOINT  # noqa: E402
from pants.bin.pants_loader import main  # noqa: E402
from pants.pantsd.process_manager import ProcessManager  # noqa: E402

MIN_TIMEOUT_S = 600.0
LEASE_INTERVAL_S = 900.0
"""Leases last two hours. Extending them takes seconds of CPU time, by default every 72 s."""
SHRINK_INTERVAL_S = 900.0
"""By default, a daemon first shrinks the store after an hour, and many do not live that long."""
GC_THRESHOLD = 100_000
"""Nearly all objects stay in the engine's graph, so frequent garbage collections free nothing."""
ENVIRONMENT_MARKS = ("pyvenv.cfg", "conda-meta")
NEVER_READ = ("__pycache__", "node_modules")
STORE = os.path.abspath(os.environ["PANTS_LOCAL_STORE_DIR"])


def _with_min_timeout(wait):
    return lambda manager, timeout: wait(manager, max(timeout, MIN_TIMEOUT_S))


def _use_store():
    """Hold a shared lock on the store until this process ends."""
    fcntl.flock(os.open(STORE, os.O_RDONLY), fcntl.LOCK_SH)


def _between_runs(collect):
    """Shrink the store only while no run uses it, in this clone or another.

    Shrinking can delete a cached result that a run has just looked up, and the run then fails with
    "Missing digest".
    """

    def if_idle(service):
        with contextlib.suppress(BlockingIOError, FileNotFoundError):
            store = os.open(STORE, os.O_RDONLY)
            try:
                fcntl.flock(store, fcntl.LOCK_EX | fcntl.LOCK_NB)
                collect(service)
            finally:
                os.close(store)

    return if_idle


def _adjust_store_collector():
    # This module loads the whole engine, which would slow down every client.
    from pants.pantsd.service.store_gc_service import StoreGCService as Collector

    Collector._maybe_garbage_collect = _between_runs(Collector._maybe_garbage_collect)
    Collector.__init__ = functools.partialmethod(
        Collector.__init__,
        lease_extension_interval_secs=LEASE_INTERVAL_S,
        gc_interval_secs=SHRINK_INTERVAL_S,
    )


def _resolve_plugins_on_demand():
    """Skip the second engine that Pants builds only to download plugins, unless there are any."""
    from pants.init import options_initializer as module

    create = module.create_bootstrap_scheduler

    class LazyEngine:
        def __init__(self, *arguments):
            self._arguments = arguments

        @functools.cached_property
        def scheduler(self):
            return create(*self._arguments).scheduler

    class Resolver(module.PluginResolver):
        def _resolve_plugins(self, bootstrapper, env, request):
            if not bootstrapper.bootstrap_options.for_global_scope().plugins:
                return ()
            return super()._resolve_plugins(bootstrapper, env, request)

    module.create_bootstrap_scheduler = LazyEngine
    module.PluginResolver = Resolver


def _skip_importing_the_daemon():
    """A client imports the daemon's module, and so the whole engine, only to read its name."""
    name = "pants.pantsd.pants_daemon"
    sys.modules[name] = types.ModuleType(name)


def _foreign_paths(directory):
    """Yield the virtual environments below a directory, and the absolute links outside os/.

    Pants stops at an absolute link, even while it only looks for BUILD files. One in os/ is meant
    for the image, and so must not vanish from it in silence.
    """
    with contextlib.suppress(OSError), os.scandir(directory) as entries:
        for entry in entries:
            path = entry.path.removeprefix(".")
            if entry.name.startswith(".") or entry.name in NEVER_READ or path in ("/dist", "/os"):
                continue
            if entry.is_symlink():
                if os.path.isabs(os.readlink(entry)):
                    yield path
            elif entry.is_dir():
                if any(os.path.exists(f"{entry.path}/{mark}") for mark in ENVIRONMENT_MARKS):
                    yield path
                else:
                    yield from _foreign_paths(entry.path)


def _ignore_foreign_paths():
    patterns = [re.sub(r"([][*?\\ ])", r"\\\1", path) for path in sorted(_foreign_paths("."))]
    if patterns:
        os.environ.setdefault("PANTS_IGNORE", f"+{patterns}")


def _runs_engine():
    without_daemon = "--no-pantsd" in sys.argv or os.environ.get("PANTS_PANTSD") == "false"
    return without_daemon or DAEMON_ENTRYPOINT in os.environ


if __name__ == "__main__":
    ProcessManager.await_pid = _with_min_timeout(ProcessManager.await_pid)
    ProcessManager.await_socket = _with_min_timeout(ProcessManager.await_socket)
    gc.set_threshold(GC_THRESHOLD)
    if _runs_engine():
        _resolve_plugins_on_demand()
    if DAEMON_ENTRYPOINT in os.environ:
        _adjust_store_collector()
    else:
        _use_store()
        _ignore_foreign_paths()
        _skip_importing_the_daemon()
    main()
