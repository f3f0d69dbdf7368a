"""The life of a secure cluster: seeded sequences of operations and faults, while a client writes.

`plan` draws the steps, `steps` and `disasters` perform them on a `site`, and `rules` checks what
must hold after each. `run` puts these together. `programs` has the client and the backup server.
"""
