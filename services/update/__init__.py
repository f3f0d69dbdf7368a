"""Atomic A/B updates: install a release from a signed repository into the inactive slot.

`agent` is the update service that runs on each machine, and `ctl` has its command-line clients.
`delta` applies delta updates, which `release.delta` generates. `extensions` makes system extensions
follow updates, and `locksmith` coordinates reboots in a cluster. They share `errors`, `space` (the
check for free space) and `cmdline` (the running version). Repository metadata and signatures are
verified by `services.lib.trust`.
"""
