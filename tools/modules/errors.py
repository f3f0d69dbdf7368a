"""The exception of `tools.modules`."""

from __future__ import annotations

from services.lib.errors import StrakeError


class ModuleError(StrakeError):
    """A brand's kernel module cannot be compiled, or could not be loaded where it is shipped."""
