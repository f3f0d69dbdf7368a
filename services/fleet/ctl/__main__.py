"""A fleetctl with only the scheduler's commands. The one that users get is `services.cluster.ctl`."""

import sys

from services.fleet.ctl.program import main

if __name__ == "__main__":
    sys.exit(main())
