"""The advice for a host that denies user namespaces."""

import re

ALLOW_NAMESPACES = (
    "allow user namespaces: on Ubuntu, run sudo sysctl"
    " kernel.apparmor_restrict_unprivileged_userns=0; elsewhere, check the sysctls"
    " user.max_user_namespaces and kernel.unprivileged_userns_clone; a container needs --privileged"
)

_DENIED = re.compile(r"create a user namespace|/proc/\w+/(setgroups|[ug]id_map)")


def for_failure(message: str, hint: str) -> str:
    """Return `hint`, or `ALLOW_NAMESPACES` if the message is about a denied user namespace.

    A failure to write /proc/self/setgroups, uid_map or gid_map counts too, because AppArmor lets a
    process create a user namespace, and denies only the mapping of its IDs.
    """
    return ALLOW_NAMESPACES if _DENIED.search(message) else hint
