"""Whether this machine is a physical one."""

from __future__ import annotations

from services.lib import proc


def is_physical() -> bool:
    """Return whether systemd finds neither a hypervisor nor a container. Raises ProgramError."""
    return proc.run(["systemd-detect-virt"], check=False).text.strip() == "none"
