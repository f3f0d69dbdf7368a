"""Set this machine up as a member or a worker of a secure cluster."""

from __future__ import annotations

import argparse
import logging
import sys

from services.cluster.setup.boot import Setup


def main() -> int:
    parser = argparse.ArgumentParser("fleet-setup", description=__doc__)
    # fleet-setup.service runs `boot` at every boot, which never waits for the network. If there is
    # work that needs the network, it starts fleet-join.service, which runs `join`.
    parser.add_argument("step", choices=("boot", "join"))
    logging.basicConfig(format="%(message)s", level=logging.INFO)
    return Setup().boot() if parser.parse_args().step == "boot" else Setup().join()


if __name__ == "__main__":
    sys.exit(main())
