"""Which keys an identity needs, and how a job gets to each of them.

An *identity*, such as `acme-cut-alpha`, is the deployment environment of some CI jobs, and their
role in Vault or AWS.
"""

import posixpath
import re
from collections.abc import Iterable
from dataclasses import dataclass, field

from release.branding.pipelines.errors import PipelineError
from release.signing.keys import Keyring
from release.signing.keys.service import ServiceUri, is_service_uri
from release.signing.keys.service.backends import command_secrets

SECURE_BOOT = "secure-boot"
"""The role and the name of the Secure Boot key, which is not in the keyring."""
_OFFLINE = ("root", "targets")
_VARIABLE = re.compile(r"(?!GITHUB_|CI_)[A-Z_][A-Z0-9_]*")
_PIN = re.compile(r"\bpin-source=env:([^;&]+)")


@dataclass(frozen=True, slots=True)
class JobKey:
    """A key as a job reaches it.

    Attributes:
        service: its place in a key service, if it is in one.
        secrets: the CI secrets that hold the key or give access to it.
        file: for a key that is read from a file, its path in the checkout. Such a key has exactly
            one secret, which the job writes to that file. For any other key, it is empty.
    """

    name: str
    service: ServiceUri | None = None
    secrets: tuple[str, ...] = ()
    file: str = ""


@dataclass(frozen=True, slots=True)
class Identity:
    """The keys of some jobs, and whether those jobs write to the release repository."""

    name: str
    keys: tuple[JobKey, ...] = ()
    writes: bool = True
    is_keyless: bool = False

    @property
    def secrets(self) -> tuple[str, ...]:
        """The CI secrets of all its keys."""
        return tuple(dict.fromkeys(name for key in self.keys for name in key.secrets))

    def keys_in(self, scheme: str) -> list[ServiceUri]:
        """Return the URIs of its keys in one kind of key service."""
        return [key.service for key in self.keys if key.service and key.service.scheme == scheme]


@dataclass(frozen=True, slots=True)
class BrandKeys:
    """A brand's keys. The directories are relative to the checkout.

    `secure_boot` is the URI of the Secure Boot key, or "" if a job needs none.
    """

    brand: str
    keyring: Keyring
    key_directory: str
    brand_directory: str
    secure_boot: str = ""
    _by_secret: dict[str, JobKey] = field(default_factory=dict)
    """The keys in files that `_key` has returned so far, by the name of their CI secret.

    For the brand acme, the keys `a-b` and `a_b` would both get the secret KEY_ACME_A_B. `_key`
    refuses the second of them.
    """

    def identity(self, name: str, roles: Iterable[str], *, writes: bool = True) -> Identity:
        """Return an identity with the keys of some roles. Raises PipelineError."""
        roles = tuple(roles)
        is_keyless = "artifacts" in roles and self.keyring.keyless is not None
        needed = (role for role in roles if not (is_keyless and role == "artifacts"))
        keys = {key.name: key for role in needed for key in self._keys(role)}
        prefix = self.brand.replace(".", "-")
        return Identity(f"{prefix}-{name}", tuple(keys.values()), writes, is_keyless)

    def _keys(self, role: str) -> list[JobKey]:
        """Return the keys with which a job signs for a role. Raises PipelineError.

        A key without a URI is only a public key, and cannot sign. The other keys must reach the
        role's threshold, and none of them may also be a root or targets key, which stay offline.
        """
        if role == SECURE_BOOT:
            if not self.secure_boot:
                return []
            return [self._key(role, self.secure_boot, self.brand_directory)]
        entries = [entry for entry in self.keyring.keys_for(role) if entry.uri]
        if len(entries) < self.keyring.threshold(role):
            raise PipelineError(
                f"a job needs {self.keyring.threshold(role)} keys of {role}, but the keyring has "
                f"the uri of only {len(entries)}",
                "set the uri of each key that signs in CI",
            )
        for entry in entries:
            offline = [offline_role for offline_role in _OFFLINE if offline_role in entry.roles]
            if offline:
                raise PipelineError(
                    f"{entry.name} signs {role}, but is also a {offline[0]} key, which no job gets",
                    f"give {role} a key of its own",
                )
        return [self._key(entry.name, entry.uri, self.key_directory) for entry in entries]

    def _key(self, name: str, uri: str, base: str) -> JobKey:
        key = self._located(name, uri, base)
        for secret in key.secrets:
            if not _VARIABLE.fullmatch(secret):
                raise PipelineError(
                    f"the variable {secret!r} of the key {name} cannot be a CI secret",
                    "use capitals, digits and _, and do not begin with GITHUB_ or CI_",
                )
        if key.file:
            secret = key.secrets[0]
            first_user = self._by_secret.setdefault(secret, key)
            if first_user.file != key.file:
                raise PipelineError(f"two keys would share the secret {secret}", "rename one")
        return key

    def _located(self, name: str, uri: str, base: str) -> JobKey:
        """Return how a job gets to the key at `uri`. Raises PipelineError if no job can use it.

            a key service                the service, and any secrets that its client needs
            test:…                       nothing, because a test key is public
            env:NAME                     the secret NAME
            pkcs11:…pin-source=env:NAME  the secret NAME, which has the PIN
            file:PATH                    a secret such as KEY_ACME_ALPHA, written to PATH

        PATH is relative to the directory `base`, and must be inside the checkout.
        """
        scheme, _, rest = uri.partition(":")
        if is_service_uri(uri):
            service = ServiceUri.parse(uri)
            return JobKey(name, service, command_secrets(service))
        match scheme:
            case "test":
                return JobKey(name)
            case "env":
                return JobKey(name, secrets=(rest,))
            case "pkcs11" if pins := _PIN.findall(uri):
                return JobKey(name, secrets=tuple(pins))
            case "file" if _is_inside(path := posixpath.normpath(posixpath.join(base, rest))):
                secret = re.sub(r"[^A-Z0-9]", "_", f"KEY_{self.brand}_{name}".upper())
                return JobKey(name, secrets=(secret,), file=path)
        hints = {"pkcs11": "append &pin-source=env:NAME, since a job cannot ask for the PIN"}
        raise PipelineError(
            f"a job cannot use the key {name}, {uri}",
            hints.get(scheme, "move it to a key service, or set its uri to env:NAME"),
        )


def _is_inside(path: str) -> bool:
    """Return whether a normalized path is inside the checkout, and needs no shell quoting."""
    return bool(re.fullmatch(r"[\w.][\w./-]*", path, re.ASCII)) and not path.startswith("../")
