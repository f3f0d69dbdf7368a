"""cosign 2 and 3, for tests. They call out, so run them in a namespace without a network."""

from pathlib import Path

from tests.harness import conda
from tests.harness.programs import package_tree

# Debian 13 has only cosign 2.
_PACKAGE = "cosign-3.0.4-ha1ccbab_0"
_SHA256 = "047e710de2ebe65c847d811f9f9d8cc39fec1ecca160ef2d38522bd5e825793b"


def cosign(major: int) -> Path:
    """Return the program, which runs on Debian 13. Raises DebianError."""
    if major == 2:
        return package_tree("registries") / "usr/bin/cosign"
    return conda.program("cosign", _PACKAGE, _SHA256)
