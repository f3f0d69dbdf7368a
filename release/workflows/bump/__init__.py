"""Update the locked Debian packages, check the result, and commit it.

All work happens in a scratch clone, so the user's tree changes only with the final commit.

The parts, from top to bottom:

    run        the sequence of steps
    databases  names the databases whose major version changes
    report     what changed: versions, CVEs, maintainer scripts and new dependencies
    relock     chooses the packages, and writes the new locks
    reviews    keeps the record of reviewed maintainer scripts, os/rootfs/maintainer-scripts.toml,
               in step with the lock
    errors     the exception
"""
