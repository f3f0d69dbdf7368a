"""The tests of commands write the same repositories as those of `release`, also without fsync."""

from release.conftest import _no_waiting_for_the_disk

__all__ = ["_no_waiting_for_the_disk"]
