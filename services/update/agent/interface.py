"""The names of the agent on D-Bus. Clients import them without loading the agent."""

NAME = "com.coreos.update1"
PATH = "/com/coreos/update1"
MANAGER = f"{NAME}.Manager"
CONTROL = f"{NAME}.Control"
REFUSED = f"{NAME}.Error.Refused"
STATUS_SIGNATURE = "xdssx"
"""The types of a status: last check time, progress, operation, new version and new size."""
