"""Entry point of `./strake`."""

__lazy_modules__ = ["cli.commands.system"]

import atexit
import gc
import os
import sys

from cli.commands.system import product
from cli.import_errors import report_damaged_packages

with report_damaged_packages():
    from cli.app import strake
    from cli.command_table import COMPLETE_ENV, command_name
    from cli.exit_status import PROGRAM_NAME_ENV, run_and_report
    from cli.paths import assembled_product, calling_product
    from cli.program_group import is_ssh_askpass, run_ssh_askpass

_GC_THRESHOLD = 50_000


def main() -> int:
    """Run the command line and return the exit status."""
    name = os.environ.get(PROGRAM_NAME_ENV, "./strake")
    # Imports and metadata make many objects that last, which the collector would walk in vain.
    # Freezing them at exit keeps them out of the interpreter's last collections too.
    gc.set_threshold(_GC_THRESHOLD)
    atexit.register(gc.freeze)

    def run() -> int:
        # In a product, most commands start again in its assembled tree (see `cli.paths`).
        if not assembled_product() and (root := calling_product()):
            if product.needs_assembled_tree(command_name()):
                return product.run_in_assembled_tree(root, sys.argv[1:])
        strake.main(prog_name=name, complete_var=COMPLETE_ENV, standalone_mode=False)
        return 0

    with report_damaged_packages():
        return run_ssh_askpass() if is_ssh_askpass() else run_and_report(run, name)


if __name__ == "__main__":
    sys.exit(main())
