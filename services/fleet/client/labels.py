"""The short forms in which fleet shows machines and unit hashes."""

_SHORT_MACHINE = 8
_SHORT_HASH = 7


def machine_label(machine_id: str, address: str = "", full: bool = False) -> str:
    """Format a machine as `113f16a7.../172.17.8.103`. With `full`, do not abbreviate the ID."""
    label = machine_id if full else f"{machine_id[:_SHORT_MACHINE]}..."
    return f"{label}/{address}" if address else label


def hash_label(text: str, full: bool) -> str:
    """Abbreviate a unit hash, unless `full` is set."""
    return text if full else text[:_SHORT_HASH]
