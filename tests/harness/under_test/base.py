"""The interface of a subject."""

import json
from abc import ABC, abstractmethod
from pathlib import Path

from services.lib.release.version import Version, parse_version
from tests.harness.under_test import unpublished
from tests.harness.under_test.errors import NotApplicable

IMAGE = "os/image:strake"
METAL = "os/image:metal"
ARM64 = "os/image:arm64"
TREE = "os/rootfs:tree"


class Subject(ABC):
    """The files under test. They are shared, and must not be modified."""

    @abstractmethod
    def outputs(self, target: str) -> Path:
        """Return a directory with the outputs of a build target of the default brand.

        Raises:
            NotApplicable: the subject has no such files.
            StrakeError: the files cannot be built, or are damaged.
        """

    @abstractmethod
    def previous(self) -> Subject:
        """Return the current release of the channel for which the subject is tested.

        Raises:
            NotApplicable: there is none.
        """

    def file(self, target: str, name: str) -> Path:
        """Return one output of a build target. Raises NotApplicable if the subject lacks it."""
        path = self.outputs(target) / name
        if not path.is_file():
            raise NotApplicable(f"{self} has no {name} of {target}")
        return path

    @property
    def version(self) -> Version:
        """The version of the release."""
        return parse_version(self._uki_fact("release"))

    @property
    def brand_id(self) -> str:
        """The ID in os-release, with which the names of artifacts and boot entries start."""
        return self._uki_fact("name").rpartition("_")[0]

    def secure_boot_certificate(self, directory: Path, target: str = IMAGE) -> Path:
        """Write the certificate that signed the UKI into `directory`, and return the PEM file.

        Raises:
            NotApplicable: the UKI is not signed.
        """
        certificate = unpublished.signer_certificate(self.file(target, "strake.efi").read_bytes())
        if certificate is None:
            raise NotApplicable(f"the UKI of {self} is not signed for Secure Boot")
        path = directory / "secure-boot.crt"
        path.write_bytes(certificate)
        return path

    def _uki_fact(self, key: str) -> str:
        return str(json.loads(self.file(IMAGE, "uki.json").read_bytes())[key])
