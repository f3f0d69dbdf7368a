"""A published release of any brand as the subject.

`subject.json` has these keys. Relative paths start at its directory.

    release      a directory with manifest.json and the artifacts under their published names
    previous     the same for the current release of the destination channel, or null
    repository   the repository that publishes the release, or null
    root         the trusted TUF root of that repository, or null
    channel      the destination channel
    brand        the brand's name
    version      the version of `release`

A target's outputs are laid out on first use, below `outputs` in the same directory. Several
processes may share it. Nothing in it comes from the source tree, which only supplies the names.
"""

import json
import shutil
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from release.contents.artifacts import BRANDS, DEFAULT_BRAND, artifact_set
from release.manifest import Artifact, Kind, Manifest, load_manifest
from services.lib.files import link_or_copy, sha256
from services.lib.release import architectures, flavors
from services.lib.release.version import Version
from services.lib.runtime import locks
from services.lib.text import textfile
from tests.harness.under_test import unpublished
from tests.harness.under_test.base import Subject
from tests.harness.under_test.errors import NotApplicable, SubjectError
from tools.brand import load_brand

DESCRIPTION = "subject.json"

_SOURCE = Path(__file__).resolve().parents[3]
_DISKS = ("os/image:strake", "os/image:metal", "os/image:arm64")
_TREES = {
    "os/rootfs:tree": "os/image:strake",
    "os/image:metal-tree": "os/image:metal",
    "os/image:arm64-tree": "os/image:arm64",
}
_COCKPITS = ("os/image:cockpit-sysext", "os/image:arm64-cockpit")
_COPIES: Mapping[str, Mapping[str, tuple[str, ...]]] = {
    "os/image:slot": {"os/image:strake": ("root.slot", "slot.json")},
    "os/image:uki": {"os/image:strake": ("strake.efi", "uki.json")},
    "os/kernel:kernel": {"os/image:strake": ("bzImage",)},
    "os/image/formats:initrd": {"os/image/formats:pxe": ("root.cpio.zst",)},
    "os/image:metal-slot": {"os/image:metal": ("root.slot", "slot.json")},
    "os/image:metal-uki": {
        "os/image:metal": ("strake.efi", "uki.json"),
        "os/image:uki": ("systemd-boot.efi",),
    },
    "os/image:metal-kernel": {"os/image:metal": ("bzImage", "initrd")},
    "os/image:metal-initrd": {"os/image:metal-pxe": ("root.cpio.zst",)},
    "os/image:arm64-slot": {"os/image:arm64": ("root.slot", "slot.json")},
    "os/image:arm64-uki": {"os/image:arm64": ("strake.efi", "uki.json")},
    "os/image:arm64-kernel": {"os/image:arm64": ("bzImage", "initrd")},
}
"""For each target, its outputs that are published as those of another target."""


@dataclass(frozen=True)
class PublishedSubject(Subject):
    """The published files of a release.

    Attributes:
        directory: contains manifest.json and the artifacts.
        cache: the directory below which outputs are laid out.
        previous_directory: like `directory`, for the destination channel's current release.
        repository: the repository that publishes the release.
        root: the trusted TUF root of that repository.
        channel: the destination channel.
    """

    directory: Path
    cache: Path
    previous_directory: Path | None = None
    repository: Path | None = None
    root: Path | None = None
    channel: str = ""

    def __str__(self) -> str:
        return f"{self.brand_id} {self.version}"

    @cached_property
    def manifest(self) -> Manifest:
        """The manifest of the release."""
        return load_manifest(self.directory)

    @property
    def version(self) -> Version:
        """The version of the release."""
        return self.manifest.version

    @property
    def brand_id(self) -> str:
        """The ID in os-release, with which the names of artifacts and boot entries start."""
        slot = self.manifest.by_kind(self.manifest.main_variant().kind(Kind.SLOT))
        return slot.name.rpartition("_")[0]

    def previous(self) -> PublishedSubject:
        """Return the destination channel's current release, or raise NotApplicable."""
        if self.previous_directory is None:
            raise NotApplicable(f"{self.channel or 'the channel'} has no release before {self}")
        return replace(self, directory=self.previous_directory, previous_directory=None)

    def outputs(self, target: str) -> Path:
        """Lay out the target's outputs, unless that has been done, and return their directory."""
        folder, _, name = target.partition(":")
        final = self.cache / self.manifest.digest[:16] / folder.replace("/", ".") / name
        if final.is_dir():
            return final
        final.parent.mkdir(parents=True, exist_ok=True)
        with locks.held(final.with_name(f".{name}.lock"), create=0o666):
            if not final.is_dir():
                draft = final.with_name(f".{name}.new")
                shutil.rmtree(draft, ignore_errors=True)
                draft.mkdir()
                self._lay_out(target, draft)
                draft.rename(final)
        return final

    def _lay_out(self, target: str, into: Path) -> None:
        published = self._artifacts.get(target, {})
        if not published and target not in _COPIES:
            raise NotApplicable(f"{self} has no files of {target}")
        for name, artifact in published.items():
            link_or_copy(self._verified(artifact), into / name)
        for source, names in _COPIES.get(target, {}).items():
            for name in names:
                link_or_copy(self.file(source, name), into / name)
        if target in _DISKS:
            unpublished.complete_image(into)
        elif target in _TREES:
            slot = self.file(_TREES[target], "root.slot")
            unpublished.write_root_archive(slot, into / "tree.json", into / "root.tar")
        elif target in _COCKPITS:
            unpublished.write_extension_archive(into / "cockpit.raw", into / "cockpit.tar")

    def _verified(self, artifact: Artifact) -> Path:
        path = self.directory / artifact.name
        if not path.is_file() or sha256(path) != artifact.sha256:
            raise SubjectError(
                f"{path} is missing, or does not match the manifest",
                "check the repository",
                command="./strake verify",
            )
        return path

    @cached_property
    def _artifacts(self) -> dict[str, dict[str, Artifact]]:
        """The release's artifacts, by build target and by the name of its output.

        Without the lean flavor, the metal flavor's files are those of its targets too.
        """
        default = load_brand(_SOURCE / BRANDS / DEFAULT_BRAND)
        others = architectures.NAMES[1:]
        renamed = replace(default, id=self.brand_id, flavors=flavors.ALL, architectures=others)
        by_name = {artifact.name: artifact for artifact in self.manifest.artifacts}
        found: dict[str, dict[str, Artifact]] = {}
        specs = artifact_set(_SOURCE, renamed, self.version).specs
        if flavors.LEAN not in self.manifest.flavors:
            only_metal = replace(renamed, flavors=(flavors.METAL,))
            specs += artifact_set(_SOURCE, only_metal, self.version).specs
        for spec in specs:
            if spec.name in by_name:
                found.setdefault(spec.address, {})[spec.file] = by_name[spec.name]
        return found


def load_subject(directory: Path) -> PublishedSubject:
    """Load the subject that `subject.json` in a directory describes.

    Raises:
        SubjectError: the file is missing or invalid, or names another version than the manifest.
        ManifestError: the release has no valid manifest.
    """
    path = directory / DESCRIPTION
    hint = "unset STRAKE_SUBJECT to test the work tree"
    text = textfile.read(path, SubjectError, SubjectError(f"{path} does not exist", hint))
    try:
        fields = json.loads(text)
        previous, repository, root = (
            directory / fields[key] if fields.get(key) else None
            for key in ("previous", "repository", "root")
        )
        release = directory / fields["release"]
        channel = fields.get("channel") or ""
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise SubjectError(f"{path} does not describe a release: {error!r}", hint) from error
    subject = PublishedSubject(release, directory / "outputs", previous, repository, root, channel)
    if fields.get("version", str(subject.version)) != str(subject.version):
        raise SubjectError(f"{path} names {fields['version']}, but {release} is {subject.version}")
    return subject
