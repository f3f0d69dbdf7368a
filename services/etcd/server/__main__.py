"""The `etcd` program: `python -m services.etcd.server`.

Exit status: 0 after a shutdown signal or removal from the cluster; 1 if the server fails to start
or to continue, with `error:` and `hint:` lines; 2 for a usage error.
"""

from __future__ import annotations

import gc
import logging
import os
import platform
import sys
from collections.abc import Sequence

from services.etcd.client.errors import OptionError
from services.etcd.client.options import legacy
from services.etcd.client.options.sources import ParsedFlags, parse
from services.etcd.client.options.table import OPTIONS, help_lines
from services.etcd.state.backend import VERSION
from services.lib.cli.exits import report_errors

_SWITCH_SECONDS = 0.0005
"""The GIL switch interval. It bounds how long the event loop can delay the sync thread."""


_GC_THRESHOLDS = (50_000, 20, 1_000_000)
"""Full collections are made rare: they traverse all keys, and the server creates few cycles."""


@report_errors(usage=OptionError, subject="system call failed")
def main(argv: Sequence[str] | None = None) -> int:
    """Run the server or a subcommand, and return its exit status."""
    arguments = list(sys.argv[1:] if argv is None else argv)
    # The subcommands are imported lazily, because a member does not need them.
    if arguments[:1] == ["grpc-proxy"]:
        from services.etcd.proxy.grpc.__main__ import main as grpc_proxy

        return grpc_proxy(arguments[1:])
    if arguments[:1] == ["gateway"]:
        from services.etcd.proxy.tcp.__main__ import main as gateway

        return gateway(arguments[1:])
    parsed = _parse(arguments)
    if parsed.wants_version:
        version = f"etcd Version: {VERSION}\nImplementation: Strake\nPython: {_python()}\n"
        print(version, end="", flush=True)
        return 0
    if parsed.wants_help:
        print(help_text(), end="", flush=True)
        return 0
    return _run(parsed)


def help_text() -> str:
    """Return the output of --help."""
    lines = [
        "Usage:",
        "  etcd [flags]                   Run a member, or with --proxy, a proxy.",
        "  etcd grpc-proxy start [flags]  Run a gRPC proxy that coalesces watches and leases.",
        "  etcd gateway start [flags]     Run a TCP proxy.",
        "",
        "Every flag can also be set by an environment variable (--data-dir: ETCD_DATA_DIR) or in a",
        "YAML file given with --config-file. With a config file, flags and variables are ignored.",
        *help_lines(OPTIONS),
    ]
    return "\n".join(lines) + "\n"


def _parse(arguments: Sequence[str]) -> ParsedFlags:
    if os.environ.get("ETCD_LEGACY_SETTINGS") == "true":  # set by the image's /usr/bin/etcd
        return legacy.parse(arguments, os.environ)
    return parse(arguments, os.environ)


def _run(parsed: ParsedFlags) -> int:
    # Imported lazily, because --help and --version do not need these modules.
    from services.etcd.daemon import heap, logs
    from services.etcd.daemon.config import configure
    from services.etcd.daemon.log_rotation import read_rotation
    from services.etcd.daemon.process import run_server
    from services.etcd.server.serve import serve

    config = configure(parsed)
    flags = config.extra
    rotation = (
        read_rotation(flags["log_rotation_config_json"]) if flags["enable_log_rotation"] else None
    )
    logs.configure(
        flags["log_level"], flags["log_format"], flags["log_outputs"].split(","), rotation
    )
    log = logging.getLogger(f"{logs.ROOT}.server")
    if ignored := parsed.ignored_settings():
        text = "ignoring settings that have no effect in this implementation: %s"
        log.warning(text, ", ".join(ignored))
    sys.setswitchinterval(_SWITCH_SECONDS)
    gc.set_threshold(*_GC_THRESHOLDS)
    heap.reuse_large_buffers()
    return run_server(serve(config))


def _python() -> str:
    return f"{platform.python_implementation()} {platform.python_version()}"


if __name__ == "__main__":
    sys.exit(main())
