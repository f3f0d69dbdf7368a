"""A fleetctl with only the scheduler's commands. Users get that of `services.cluster.ctl`."""

import sys

from services.fleet.ctl.program import main

if __name__ == "__main__":
    sys.exit(main())
