"""Applies the saved state at boot, so that traffic waits neither for etcd nor for flanneld."""

from __future__ import annotations

import sys

from services.cluster.flannel import state
from services.cluster.flannel.local import Local, describe
from services.cluster.flannel.session import member_addresses
from services.cluster.flannel.state import PATHS
from services.lib.errors import StrakeError
from services.lib.machine import identity
from services.lib.systemd.machine_id import read as read_machine_id


def main() -> int:
    """Return the exit status."""
    try:
        # If the lock is taken, flanneld or fleetd runs the network already.
        if state.try_lock(PATHS.owner_lock) is not None and (saved := state.load(PATHS)):
            members = member_addresses(identity.load())
            local = Local(read_machine_id(), saved.options, members, PATHS, print)
            outcome = local.apply(saved, local.survey())
            print(f"restored the subnet {saved.subnet}; other machines: {len(outcome.peers)}")
    except (StrakeError, OSError) as error:
        print(f"cannot restore the container network: {describe(error)}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
