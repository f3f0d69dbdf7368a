"""Keep the passwords and tokens in update.conf from the machine's other users."""

from __future__ import annotations

import contextlib
import stat

from services.lib.machine.secret_settings import has_secret
from services.update.settings.errors import UPDATE_CONF, SettingsError
from services.update.settings.host import SettingsHost


def protect(host: SettingsHost) -> None:
    """Take update.conf away from other users if it has a secret. `load` notes it if that fails."""
    path = host.path(UPDATE_CONF)
    with contextlib.suppress(OSError, SettingsError):
        mode = stat.S_IMODE(path.stat().st_mode)
        if mode & stat.S_IROTH and has_secret(host.read(UPDATE_CONF) or ""):
            path.chmod(mode & stat.S_IRWXU)
