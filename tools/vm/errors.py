"""Errors from running virtual machines."""

from services.lib.errors import StrakeError


class VmError(StrakeError):
    """A virtual machine cannot be started or reached, or behaved unexpectedly."""


class ToolFailed(VmError):
    """A program from the tools tree is missing or failed."""


class VmEnded(VmError):
    """The machine stopped while an operation was waiting for it."""


class VmTimeout(VmError):
    """An operation on the machine timed out."""


class QmpError(VmError):
    """QEMU rejected a QMP command or sent an invalid message."""


class NoSuchVm(VmError):
    """No machine of that name is running."""


class VmStarting(NoSuchVm):
    """The machine's image is being built, or its QEMU is about to start."""
