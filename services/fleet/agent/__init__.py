"""Has systemd on a machine do what the engine decided: `python -m services.fleet.agent`, `fleetd`.

`reconcile` is the pure part: from orders, systemd's answers and the lease to what is to be done.
`agent` holds the lease, hears orders and reports; `unit_manager` does what is to be done, with
`unit_files` and `systemd` on the message bus. `settings` are those of fleet 1.0, `host` says what
the machine is,
and `usage` measures what units take.
"""
