"""The system extensions that a release publishes, and the files that name them."""

STANDARD = ("cockpit", "docker", "kubernetes")
"""Every release publishes these."""
PUBLISHED = "/usr/lib/strake/published-extensions"
"""Names the extensions that the brand publishes besides the standard ones."""
OWNER_LIST = "/etc/strake/extensions.conf"
LISTS = ("/etc/flatcar/enabled-sysext.conf", OWNER_LIST)
"""The files in which the owner enables published extensions. The later one takes precedence."""
