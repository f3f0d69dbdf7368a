"""Entry point of `python -m services.etcd.ctl`."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Sequence

BROKEN_PIPE = 141
"""The status that a shell reports for a process that SIGPIPE has killed."""


def main(argv: Sequence[str] | None = None) -> int:
    """Run etcdctl and return the exit status."""
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        # A KeyboardInterrupt raised during an import can be swallowed, so let SIGINT kill the
        # process. Code that must clean up, such as the event loop and the password prompt, installs
        # Python's handler again, so a KeyboardInterrupt can still arrive below.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    try:
        return _run(sys.argv[1:] if argv is None else argv)
    except KeyboardInterrupt:
        # Die from SIGINT. If the process exited normally, a shell would continue its script.
        sys.stdout.flush()
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.raise_signal(signal.SIGINT)
        raise
    except BrokenPipeError:
        # Redirect stdout to /dev/null, or the interpreter's final flush would fail again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return BROKEN_PIPE


def _run(argv: Sequence[str]) -> int:
    """Import and run the command line of one API. Neither pays for the imports of the other."""
    from services.etcd.ctl.api_version import is_v2
    from services.etcd.ctl.variables import GRPC_VERBOSITY, QUIET

    # The commands get the user's own environment, so that --debug can tell whether the user has set
    # gRPC's log level. gRPC reads the changed one.
    env = dict(os.environ)
    os.environ.setdefault(GRPC_VERBOSITY, QUIET)
    if is_v2(argv, env):
        from services.etcd.ctl.v2.app import main as run_v2

        return run_v2(argv, env)
    from services.etcd.ctl.app import main as run_v3

    return run_v3(argv, env)


if __name__ == "__main__":
    sys.exit(main())
