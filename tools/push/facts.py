"""What a machine says about itself to `./strake push`.

That command puts a developer's changed files, or a whole development image, on a running machine.
`services.update.push.facts` collects these facts there.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from services.lib.release import architectures, development, flavors, variants
from services.lib.release.running_version import booted_version
from services.lib.release.variants import Variant


@dataclass(frozen=True, slots=True)
class Facts:
    """A machine at one moment.

    Attributes:
        brand: the ID in its os-release.
        cpu: the kernel's name for its architecture.
        extensions: the system extensions that are enabled or loaded.
        pushed: the digest of each path that has been pushed over the running image. The digest is
            "" if that push did not finish.
    """

    boot_id: str
    command_line: str
    brand: str
    cpu: str
    extensions: Sequence[str]
    pushed: Mapping[str, str]

    @property
    def variant(self) -> Variant:
        """Its flavor and architecture."""
        architecture = next(known for known in architectures.ALL if known.kernel == self.cpu)
        return variants.of(architecture, flavors.of_command_line(self.command_line))

    @property
    def version(self) -> str:
        """The version of the running image."""
        return booted_version(self.command_line)

    @property
    def root_hash(self) -> str:
        """The dm-verity root hash of the running image, or "" if it has none."""
        found = re.search(r" sha256 ([0-9a-f]{64}) ", self.command_line)
        return found[1] if found else ""

    @property
    def is_development(self) -> bool:
        """Whether it runs a development image."""
        return development.is_image(self.command_line)

    @property
    def is_modified(self) -> bool:
        """Whether an earlier push is in effect."""
        return self.is_development or bool(self.pushed)


class Unit(NamedTuple):
    """A unit that is not inactive. `state` is systemd's sub-state, and `text` includes drop-ins."""

    name: str
    state: str
    text: str = ""
