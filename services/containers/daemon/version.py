"""gear's version, and `GET /version`."""

from __future__ import annotations

from functools import cache
from importlib import metadata
from platform import freedesktop_os_release

from services.containers.api.messages import Request, Response


@cache
def installed_version() -> str:
    """Return the version of the installed package, or else of the OS that ships gear."""
    try:
        return metadata.version(__name__.partition(".")[0])
    except metadata.PackageNotFoundError:
        shipped = __file__.startswith("/usr/lib/")
        return freedesktop_os_release().get("VERSION_ID", "unknown") if shipped else "from source"


def get_version(request: Request) -> Response:
    """Show gear's version."""
    return Response({"Version": installed_version()}, f"gear {installed_version()}\n")
