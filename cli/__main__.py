"""Entry point of `./strake`."""

from __future__ import annotations

import os
import sys

from cli.import_errors import told_if_damaged

with told_if_damaged():
    from cli.app import strake
    from cli.commands import VARIABLE, command_name
    from cli.ending import NAME, run_to_end
    from cli.places import calling_product, laid_out_for


def main() -> int:
    """Run the command line; returns the exit status."""
    name = os.environ.get(NAME, "./strake")

    def run() -> int:
        if not laid_out_for() and (root := calling_product()):
            # Imported here: calls from elsewhere need not wait for it.
            from cli import product

            if product.is_handed_over(command_name()):
                return product.hand_over(root, sys.argv[1:])
        strake.main(prog_name=name, complete_var=VARIABLE, standalone_mode=False)
        return 0

    with told_if_damaged():
        return run_to_end(run, name)


if __name__ == "__main__":
    sys.exit(main())
