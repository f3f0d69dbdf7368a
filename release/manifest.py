"""The release format: a directory of artifacts, listed with their digests in `manifest.json`.

    RELEASE/manifest.json        canonical JSON, see below
    RELEASE/<artifact>           one file for each entry of the manifest, and nothing else
    STATEMENTS/<name>            signatures and attestations, as sigstore bundles (v0.3)

The manifest has this format:

    {"format": 1, "version": "324.0.1", …fields…,
     "artifacts": [{"name": …, "sha256": hex, "size": bytes, "kind": …}, …]}

Artifacts are sorted by name and the JSON is canonical (`release.canonical`). The same release
therefore always encodes to the same bytes, and the digest of the manifest identifies the release.
`fields` are additional metadata, such as the brand and the architecture. They must not depend on
the channel, because a promotion republishes the same bytes.

The `kind` of an artifact is a short word. Updates rely on two kinds, which must each occur exactly
once: `slot` (the root file system with its dm-verity hash tree) and `uki` (the signed unified
kernel image). Any number of artifacts may be of the kind `sysext`: a system extension, whose file
name ends in `<version>-<extension>.raw`. The kinds of a further flavor start with its name, as in
`metal-slot` and `metal-uki`. Those of a further architecture end with its name, as in `slot-arm64`.
A release that lacks the lean flavor has `metal-slot` and `metal-uki` alone.

To publish a release, call:

    release.repository.add(repository, release, channel, policy, now)

This copies the artifacts, the manifest and the statements to `<channel>/<version>/<name>` in the
TUF repository. Artifacts and statements share that directory, so their names must not collide.
"""

import enum
import hashlib
import json
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from release.canonical import Json, encode
from release.errors import ManifestError
from services.lib.files import sha256
from services.lib.release import architectures, variants
from services.lib.release.architectures import X86_64, Architecture
from services.lib.release.flavors import LEAN
from services.lib.release.variants import Variant
from services.lib.release.version import BRANCHES, Version, VersionError, parse_version
from services.lib.trust.file_names import MANIFEST, is_file_name

FORMAT = 1
MAX_MANIFEST_SIZE = 1 << 20
LINE = "line"
"""The field that names the brand's own channel which the images follow, if any."""
CHOOSES_CHANNEL = "chooses_channel"
"""The field that says that a new machine follows the most stable channel with this release."""

_SHA256 = re.compile(r"[0-9a-f]{64}")
_KIND = re.compile(r"[a-z][a-z0-9-]{0,31}")
_SHARED_KINDS = ("certificate", "notes", "manual", "sdist", "wheel", "wheel-programs")
"""The kinds that all architectures share. Any other kind without a suffix is for x86-64."""
_RESERVED_KEYS = frozenset({"format", "version", "artifacts"})


class Kind(enum.StrEnum):
    """The artifact kinds that updates and the log rely on. Other kinds are allowed."""

    SLOT = "slot"
    UKI = "uki"
    SYSEXT = "sysext"
    NOTES = "notes"
    MANUAL = "manual"


@dataclass(frozen=True, slots=True, order=True)
class Artifact:
    """A file of a release. `sha256` is in lowercase hexadecimal, and `size` is in bytes."""

    name: str
    sha256: str
    size: int
    kind: str

    def __post_init__(self) -> None:
        if not is_file_name(self.name) or self.name == MANIFEST:
            raise ManifestError(f"{self.name!r} is not a valid artifact name")
        if not _SHA256.fullmatch(self.sha256):
            raise ManifestError(f"{self.name}: sha256 must be 64 hexadecimal digits")
        if self.size < 0:
            raise ManifestError(f"{self.name}: size must not be negative")
        if not _KIND.fullmatch(self.kind):
            raise ManifestError(f"{self.name}: kind must be one lowercase word")


@dataclass(frozen=True, slots=True)
class Manifest:
    """The content of `manifest.json`. Artifacts are kept sorted by name."""

    version: Version
    artifacts: tuple[Artifact, ...]
    fields: Mapping[str, Json] = field(default_factory=dict)

    def __post_init__(self) -> None:
        object.__setattr__(self, "artifacts", tuple(sorted(self.artifacts)))
        names = [artifact.name for artifact in self.artifacts]
        for name in names:
            if names.count(name) > 1:
                raise ManifestError(f"artifact {name} occurs twice")
        if reserved := _RESERVED_KEYS & self.fields.keys():
            key = min(reserved)
            raise ManifestError(f"{key} is reserved and cannot be used as a manifest field")

    def encode(self) -> bytes:
        """Return the canonical encoding, which is the content of `manifest.json`."""
        artifacts: list[Json] = [
            {"kind": file.kind, "name": file.name, "sha256": file.sha256, "size": file.size}
            for file in self.artifacts
        ]
        header: dict[str, Json] = {"format": FORMAT, "version": str(self.version)}
        return encode({**self.fields, **header, "artifacts": artifacts})

    @property
    def digest(self) -> str:
        """The SHA-256 of the canonical encoding, which identifies the release."""
        return hashlib.sha256(self.encode()).hexdigest()

    @property
    def flavors(self) -> tuple[str, ...]:
        """The flavors of the release for x86-64, with lean first if the release has it."""
        suffix = f"-{Kind.SLOT}"
        kinds = sorted(artifact.kind for artifact in self.artifacts)
        others = tuple(kind.removesuffix(suffix) for kind in kinds if kind.endswith(suffix))
        # `others` are the flavors with a prefixed slot, such as metal. Only lean's kinds have no
        # prefix, so any kind that occurs both with and without one, such as `metal-slot` and
        # `slot`, shows that the release has lean too.
        has_twins = any(f"{other}-{kind}" in kinds for other in others for kind in kinds)
        return (LEAN, *others) if has_twins or not others else others

    @property
    def architectures(self) -> tuple[str, ...]:
        """The architectures of the release, x86-64 first."""
        prefix = f"{Kind.SLOT}-"
        kinds = sorted(file.kind for file in self.artifacts if file.kind.startswith(prefix))
        return (architectures.DEFAULT.name, *(kind.removeprefix(prefix) for kind in kinds))

    @property
    def variants(self) -> tuple[Variant, ...]:
        """The bootable systems of the release, those for x86-64 first."""
        return variants.listed(self.flavors, self.architectures[1:])

    def main_variant(self, architecture: Architecture = X86_64) -> Variant:
        """Return the variant that stands for an architecture in comparisons and exports."""
        return variants.of(architecture, self.flavors[0])

    def channel_followed(self, page: str) -> str:
        """Return the channel that a machine follows if it is installed from this release's images.

        `page` is the channel from whose download page the images come. If the machine chooses its
        channel and `page` is a brand's own channel, the result is a description, and not a name.
        """
        if line := self.fields.get(LINE):
            return str(line)
        if self.fields.get(CHOOSES_CHANNEL) and page in BRANCHES:
            return page
        if self.fields.get(CHOOSES_CHANNEL):
            return "the most stable built-in channel that has this release"
        return self.version.channel

    def of_architecture(self, name: str) -> Manifest:
        """Return the part that is for one architecture, with the kinds that x86-64 uses.

        What all architectures share, such as the notes, belongs to the part for x86-64.
        """
        own = tuple(
            replace(file, kind=variants.plain_kind(file.kind))
            for file in self.artifacts
            if variants.architecture_of_kind(file.kind).name == name
        )
        return replace(self, artifacts=own)

    def by_kind(self, kind: str) -> Artifact:
        """Return the only artifact of the given kind.

        Raises:
            ManifestError: there is none, or more than one.
        """
        found = [artifact for artifact in self.artifacts if artifact.kind == kind]
        if len(found) != 1:
            raise ManifestError(
                f"{self.version}: expected one artifact of kind {kind}, got {found}"
            )
        return found[0]


@dataclass(frozen=True, slots=True)
class Release:
    """A release on disk, ready to be published.

    Attributes:
        directory: contains `manifest.json` and the artifacts.
        statements: a directory of sigstore bundles, or None to publish none. The signature of an
            artifact or of `manifest.json` is named `<file>.sigstore.json`. Any other bundle is an
            attestation.
        allow_hardlink: the files will never be modified again, so the repository may hard-link
            them instead of copying if it is on the same file system.
        digest: the digest of the manifest that was checked and signed. None accepts any manifest.
    """

    version: Version
    directory: Path
    statements: Path | None = None
    allow_hardlink: bool = False
    digest: str | None = None


@dataclass(frozen=True, slots=True)
class Policy:
    """The update policy of a release. Machines read it from the signed metadata.

    Attributes:
        barrier: the oldest version that may update directly to this release. Older machines
            must update to `barrier` first.
        rollout: the percentage of machines that are offered the release. If None, the channel's
            rules choose it.
    """

    barrier: Version | None = None
    rollout: int | None = None

    def __post_init__(self) -> None:
        if self.rollout is not None and not 0 <= self.rollout <= 100:
            raise ManifestError(f"rollout {self.rollout} must be a percentage, 0 to 100")

    def check(self, version: Version) -> None:
        """Raise ManifestError if the barrier is newer than the release itself."""
        if self.barrier is not None and self.barrier > version:
            raise ManifestError(
                f"the barrier {self.barrier} is newer than the release {version}",
                "--barrier is the oldest version that may update directly to the release",
            )


def with_plain_kinds(artifacts: Iterable[Artifact], flavor: str) -> tuple[Artifact, ...]:
    """Give the artifacts of a release's first flavor the kinds that the lean flavor uses."""
    prefix = f"{flavor}-"
    return tuple(replace(file, kind=file.kind.removeprefix(prefix)) for file in artifacts)


def belongs_to(kind: str, names: Collection[str]) -> bool:
    """Return whether artifacts of a kind are only for one of the architectures with these names."""
    return kind not in _SHARED_KINDS and variants.architecture_of_kind(kind).name in names


def parse_manifest(data: bytes, where: str) -> Manifest:
    """Parse and validate a manifest. `where` names the source in error messages.

    Raises:
        ManifestError: the data is not a valid manifest in canonical JSON.
    """
    try:
        document = json.loads(data)
    except (UnicodeDecodeError, json.JSONDecodeError, RecursionError) as error:
        raise ManifestError(f"{where}: not JSON: {error}") from error
    if not isinstance(document, dict) or document.get("format") != FORMAT:
        raise ManifestError(f"{where}: not a manifest of format {FORMAT}")
    try:
        manifest = _manifest(document)
        canonical = manifest.encode()
    except (VersionError, ManifestError) as error:
        raise ManifestError(
            f"{where}: {error.message}", error.advice, command=error.command
        ) from error
    except (KeyError, TypeError, ValueError) as error:
        raise ManifestError(f"{where}: not a manifest: {error}") from error
    if canonical != data:
        raise ManifestError(f"{where}: not in canonical form", "it was edited by hand or damaged")
    return manifest


def load_manifest(directory: Path) -> Manifest:
    """Load the manifest of a release directory, without checking the artifacts.

    Raises:
        ManifestError: the manifest is missing or invalid.
    """
    path = directory / MANIFEST
    try:
        with path.open("rb") as file:
            data = file.read(MAX_MANIFEST_SIZE + 1)
    except FileNotFoundError as error:
        raise ManifestError(f"no release in {directory}", f"it has no {MANIFEST}") from error
    if len(data) > MAX_MANIFEST_SIZE:
        raise ManifestError(f"{path}: larger than {MAX_MANIFEST_SIZE} bytes")
    return parse_manifest(data, str(path))


def describe_file(path: Path, kind: str) -> Artifact:
    """Hash a file and return its manifest entry."""
    return Artifact(path.name, sha256(path), path.stat().st_size, kind)


def _manifest(document: dict[str, Json]) -> Manifest:
    version = document["version"]
    artifacts = document["artifacts"]
    if not isinstance(version, str) or not isinstance(artifacts, list):
        raise TypeError("version must be a string and artifacts a list")
    fields = {key: value for key, value in document.items() if key not in _RESERVED_KEYS}
    return Manifest(parse_version(version), tuple(_artifact(entry) for entry in artifacts), fields)


def _artifact(entry: Json) -> Artifact:
    if not isinstance(entry, dict) or set(entry) != {"name", "sha256", "size", "kind"}:
        raise TypeError(f"an artifact must have name, sha256, size and kind, got {entry}")
    name, sha256, size, kind = (entry[key] for key in ("name", "sha256", "size", "kind"))
    if not (isinstance(name, str) and isinstance(sha256, str) and isinstance(kind, str)):
        raise TypeError(f"name, sha256 and kind of an artifact must be strings: {entry}")
    if not isinstance(size, int) or isinstance(size, bool):
        raise TypeError(f"{name}: size must be an integer")
    return Artifact(name, sha256, size, kind)
