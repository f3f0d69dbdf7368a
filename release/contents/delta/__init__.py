"""Generate delta updates. `services.update.delta` applies them on a machine.

`sandboxed` is the entry point. It runs `sandbox_main` in the build sandbox, which calls `generate`.
`slot_parts` and `changes` work out which blocks and files differ, `match` finds similar byte
ranges, `erofs` predicts how files are compressed, and `encode` writes the delta.
"""
