"""Run Pants with changes that speed up its start, and that long builds on a busy host need."""

import functools
import gc
import os
import sys
import threading

del sys.path[0]  # this directory, which Pants would pass on to pantsd

from pants.bin.pants_env_vars import DAEMON_ENTRYPOINT  # noqa: E402
from pants.bin.pants_loader import main  # noqa: E402
from pants.pantsd.process_manager import ProcessManager  # noqa: E402

MIN_TIMEOUT_S = 600.0
LEASE_INTERVAL_S = 900.0
"""Leases last two hours. Extending them takes seconds of CPU time, by default every 72 s."""
GC_THRESHOLD = 100_000
"""Nearly all objects stay in the engine's graph, so frequent garbage collections free nothing."""

# The daemon shrinks a large store every hour. During a run, that can delete a cached result which
# the run has just looked up, and the run then fails with "Missing digest".
_STORE_IN_USE = threading.Lock()


def _with_min_timeout(wait):
    return lambda manager, timeout: wait(manager, max(timeout, MIN_TIMEOUT_S))


def _using_store(run):
    def locked(*args, **kwargs):
        with _STORE_IN_USE:
            return run(*args, **kwargs)

    return locked


def _between_runs(collect):
    def if_idle(service):
        if _STORE_IN_USE.acquire(blocking=False):
            try:
                collect(service)
            finally:
                _STORE_IN_USE.release()

    return if_idle


def _adjust_store_collector():
    # These modules load the whole engine, which would slow down every client.
    from pants.bin.daemon_pants_runner import DaemonPantsRunner as Runner
    from pants.pantsd.service.store_gc_service import StoreGCService as Collector

    Runner.single_daemonized_run = _using_store(Runner.single_daemonized_run)
    Collector._maybe_garbage_collect = _between_runs(Collector._maybe_garbage_collect)
    Collector.__init__ = functools.partialmethod(
        Collector.__init__, lease_extension_interval_secs=LEASE_INTERVAL_S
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

    module.create_bootstrap_scheduler, module.PluginResolver = LazyEngine, Resolver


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
    main()
