"""The warning that the certificate with which fleetctl connects is about to expire."""

from __future__ import annotations

from pathlib import Path

from services.cluster.ca import certificate
from services.lib.machine.identity import MACHINE_PREFIX

_MAX_NOTICE_S = 30 * 86400
_NOTICE_FRACTION = 0.2


def warning(cert_file: str, now: float) -> str:
    """Return the warning, or "" if none is due.

    It is due in the last fifth of the certificate's lifetime, but for at most 30 days. A machine's
    certificate gets none, because fleetd renews it. An expired or unreadable certificate gets none
    either, because the connection fails with its own error.
    """
    try:
        own = certificate.read(Path(cert_file).expanduser().read_text(errors="replace"))
        if own.common_name.startswith(MACHINE_PREFIX):
            return ""
    except (OSError, ValueError, IndexError):
        return ""
    left_s = own.expires - now
    notice_s = min(_MAX_NOTICE_S, _NOTICE_FRACTION * (own.expires - own.starts))
    if not 0 < left_s < notice_s:
        return ""
    # Use the largest unit of which at least two are left.
    units = (86400, "days"), (3600, "hours"), (60, "minutes")
    fitting = ((seconds, name) for seconds, name in units if left_s >= 2 * seconds)
    unit_s, unit = next(fitting, (1, "seconds"))
    return (
        f"WARNING: the certificate {cert_file} expires in {left_s // unit_s:.0f} {unit}:"
        " run `fleetctl user renew`, or ask an administrator if your access has a time limit"
    )
