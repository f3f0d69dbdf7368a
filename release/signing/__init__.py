"""Private keys, and the signatures on artifacts and statements.

The parts, from top to bottom:

    sigstore  signs and verifies release artifacts and in-toto attestations as Sigstore bundles
    keys      signing keys and the TUF key ceremony
"""
