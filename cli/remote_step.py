"""The entry point that Pants runs for each step of a build with `--remote`."""

import sys

from cli.remote import load_protocol

if __name__ == "__main__":
    load_protocol()
    from tools.remote import dispatch

    sys.exit(dispatch.main())
