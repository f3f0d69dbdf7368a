"""The public name of the TUF client, which is implemented in `services.lib.trust`."""

from services.lib.trust import *  # noqa: F403
