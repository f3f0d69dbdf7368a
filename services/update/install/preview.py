"""The result of a dry run: download size, package changes, security fixes and hidden files."""

from __future__ import annotations

from dataclasses import asdict, dataclass, replace

from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.update.extensions.host import ExtensionHost
from services.update.history import hidden
from services.update.history.contents import Lists, PackageChange, package_changes
from services.update.history.hidden import Hidden


@dataclass(frozen=True, slots=True)
class Preview:
    """A description of the update that would be installed.

    Attributes:
        version: the version that would boot next, or None if nothing would change.
        size: the download size in bytes. It is an upper bound unless `exact` is set.
        packages: the package changes, or None if a package list is unavailable.
        unknown: the reason why `packages` is None.
        held: if a release is held back, what to do about it. `why` names the cause.
        hidden: the release's files that the owner's files hide, or None if that is not known.
        hidden_unknown: the reason why `hidden` is None.
    """

    version: Version | None
    why: str
    size: int = 0
    exact: bool = True
    packages: tuple[PackageChange, ...] | None = None
    unknown: str = ""
    held: str = ""
    hidden: tuple[Hidden, ...] | None = None
    hidden_unknown: str = ""

    def as_json(self) -> dict[str, object]:
        """Return the output of `--dry-run --json`. Every update requires a reboot."""
        listed = None if self.packages is None else [asdict(package) for package in self.packages]
        return {
            "version": str(self.version) if self.version else None,
            "why": self.why,
            "bytes": self.size,
            "exact": self.exact,
            "restart": self.version is not None,
            "packages": listed,
            "unknown": self.unknown or None,
            "held": self.held or None,
            "hidden": None if self.hidden is None else [asdict(file) for file in self.hidden],
            "hidden_unknown": self.hidden_unknown or None,
        }


def describe(
    preview: Preview, lists: Lists, running: Version, host: ExtensionHost | None
) -> Preview:
    """Add the changed packages, and the files that `host` hides, to the preview of a release."""
    version = preview.version or running
    try:
        preview = replace(preview, packages=package_changes(lists, running, version))
    except StrakeError as error:
        preview = replace(preview, unknown=error.message)
    if host is None:
        return preview
    try:
        found = hidden.find(lists.files(running), lists.files(version), host.root)
        return replace(preview, hidden=tuple(found))
    except StrakeError as error:
        return replace(preview, hidden_unknown=error.message)
