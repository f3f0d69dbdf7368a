"""Open or create the key at a URI."""

__lazy_modules__ = ["release.signing.keys.service.aws"]

from pathlib import Path

from release.signing.keys.service import identity, vault
from release.signing.keys.service.aws import KmsKey
from release.signing.keys.service.command import CommandKey
from release.signing.keys.service.key import Backend, KeyType, NoSuchKeyError, ServiceKey
from release.signing.keys.service.uri import AWS, COMMAND, VAULT, ServiceUri, is_service_uri

_AWS_CREDENTIALS = (
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
)


def open_key(uri: str, base: Path) -> ServiceKey:
    """Return the key at a URI. A command's relative path is resolved against `base`.

    Raises:
        ServiceError: there is no usable key at the URI.
        KeysError: the URI is invalid.
    """
    parsed = ServiceUri.parse(uri)
    return ServiceKey(_backend(parsed, base), parsed)


def provide_key(
    uri: ServiceUri, base: Path, key_type: KeyType, *, create: bool = True
) -> tuple[ServiceKey, bool]:
    """Adopt the newest version of the key at a URI, or create the key if there is none.

    Return the key, which has been shown to sign, and whether it is new.

    Raises:
        ServiceError: the key cannot be created or used, or is of another type.
    """
    backend = _backend(uri, base, newest=True)
    is_new = False
    try:
        key = ServiceKey(backend, uri)
    except NoSuchKeyError:
        if not create:
            raise
        backend.create(key_type)
        key = ServiceKey(backend, uri)
        is_new = True
    key.require(key_type)
    key.check_access()
    return key, is_new


def credential_variables(uri: str) -> tuple[str, ...]:
    """Return the environment variables that can give access to a key in a key service."""
    if not is_service_uri(uri):
        return ()
    parsed = ServiceUri.parse(uri)
    own = {AWS: _AWS_CREDENTIALS, VAULT: vault.CREDENTIALS, COMMAND: command_secrets(parsed)}
    return (*own[parsed.scheme], *identity.GITHUB_VARIABLES)


def command_secrets(uri: ServiceUri) -> tuple[str, ...]:
    """Return the variables that the parameter `secrets` of a command's URI lists."""
    return tuple(filter(None, uri.parameters.get("secrets", "").split(",")))


def _backend(uri: ServiceUri, base: Path, *, newest: bool = False) -> Backend:
    if uri.scheme == AWS:
        return KmsKey(uri)
    if uri.scheme == VAULT:
        return vault.TransitKey(uri, newest)
    return CommandKey(uri, base)
