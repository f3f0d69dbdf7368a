"""Generate delta updates. `services.update.delta` applies them on a machine.

The parts, from top to bottom:

    sandboxed               the entry point, which runs `sandbox_main` in the build sandbox
    sandbox_main, generate  generate a delta, and verify it
    slot_parts, changes     work out which blocks and files differ
    encode                  writes the delta
    match                   finds similar byte ranges
    erofs                   predicts how files are compressed
"""
