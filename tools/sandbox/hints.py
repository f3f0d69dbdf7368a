"""The advice for a host that denies user namespaces."""

import re

ALLOW_NAMESPACES = (
    "run as root, or allow user namespaces; on Ubuntu, run sudo sysctl"
    " kernel.apparmor_restrict_unprivileged_userns=0; a container needs --privileged"
)

_ID_MAP_DENIED = re.compile(r"/proc/\w+/(setgroups|[ug]id_map)")


def for_failure(message: str, hint: str) -> str:
    """Return `hint`, or `ALLOW_NAMESPACES` if the message is about mapping user IDs.

    AppArmor lets a process create a user namespace, and denies only this next step.
    """
    return ALLOW_NAMESPACES if _ID_MAP_DENIED.search(message) else hint
