"""The system extensions that a release publishes, and the files that name them."""

STANDARD = ("cockpit", "docker", "kubernetes")
"""A release publishes these, unless its brand removes them."""
PUBLISHED = "/usr/lib/strake/published-extensions"
"""The file in which a brand changes the standard list. `NAME` adds one, and `-NAME` removes one.

For example, `nvidia -kubernetes` gives cockpit, docker and nvidia.
"""
OWNER_LIST = "/etc/strake/extensions.conf"
LISTS = ("/etc/flatcar/enabled-sysext.conf", OWNER_LIST)
"""The files in which the owner enables published extensions. The later one takes precedence."""


def published(text: str) -> tuple[str, ...]:
    """Return the extensions of a release, given the text of the file `PUBLISHED`."""
    words = text.split()
    names = (name for name in (*STANDARD, *words) if not name.startswith("-"))
    return tuple(name for name in names if f"-{name}" not in words)
