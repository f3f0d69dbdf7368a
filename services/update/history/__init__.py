"""Earlier releases that stay on the machine. docs/operate/history.md is the manual.

Before an update overwrites the inactive slot, the release in it is stored on STATE as a *reverse
delta* against the running release. That release is stored in the same way when its own slot is
overwritten, so the deltas form a chain that ends in the active slot. A delta always refers to a
release that ran later, so the oldest one can be deleted at any time.

The published deltas of `services.update.delta` are smaller, but they lead forwards, and making one
takes more time and memory than a machine has.

The parts, from top to bottom:

    keep                          the agent's part before it changes the disk
    contents, scan, hidden        a release's packages and files, and those that the owner hides
    rebuild                       verify a kept release; `services.update.install` installs it
    reverse_delta, similar, zstd  encode one file against another, and rebuild it
    catalog, inventory            the channel as it was last seen, and the releases on the machine
    vulnerabilities               what the vendor has published about the machine's releases
    store                         the directory of kept releases, and which of them to delete
"""
