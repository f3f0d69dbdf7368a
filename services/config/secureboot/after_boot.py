"""strake-boot-chain.service: finishes an allowed change, and updates the shim and the loader.

When the owner allows a change of Secure Boot, the encrypted volumes stop depending on the TPM's
PCR 7 for one boot. Finishing the change binds them to its new value.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path

from services.config.encryption import change
from services.config.secureboot import updates
from services.config.secureboot.host import Host
from services.lib.cli.exits import report_errors
from services.lib.secureboot import pcr7
from services.lib.secureboot.esp import is_on_trial


@report_errors()
def main(arguments: Sequence[str], root: Path = Path("/")) -> int:
    """Do the work, and then create the file that the one argument names.

    That file tells the unit that this release has nothing left to do.
    """
    (done,) = map(Path, arguments)
    with pcr7.locked(root):
        host = Host.running(root)
        if host and is_on_trial(host.uki) and len(host.esp.ukis) > 1:
            # This release is not marked good yet, and its fallback may need the earlier PCR 7.
            return 0
        for name in change.finish(root):
            print(f"{name} is bound to the present state of Secure Boot")
        plan = updates.apply(host) if host else updates.Plan()
    for name in plan.ready:
        print(f"installed {name}")
    for problem in plan.waiting:
        print(f"<4>{problem.message}")  # The journal takes the prefix for a warning.
    # Each file in this directory is named after a release, and the earlier ones are out of date.
    for other in done.parent.glob("*"):
        other.unlink()
    if not plan.waiting:
        done.touch()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
