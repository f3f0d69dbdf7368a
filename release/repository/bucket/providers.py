"""The URLs, endpoints and credentials of S3, Google Cloud Storage and Azure Blob Storage.

They come from each service's usual environment variables.

Cloud clients that find no credentials ask the instance metadata address, which takes long to fail
on other hosts. Here that needs `STRAKE_INSTANCE_IDENTITY=1`. The libraries are imported on first
use, because most commands never open a bucket.
"""

__lazy_modules__ = [
    "botocore.configprovider",
    "botocore.exceptions",
    "botocore.session",
    "obstore.exceptions",
    "obstore.store",
]

import datetime
import json
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import botocore.session
from botocore.configprovider import ConfiguredEndpointProvider
from botocore.exceptions import BotoCoreError, ClientError, MissingDependencyException
from obstore.exceptions import BaseError
from obstore.store import AzureStore, GCSStore, ObjectStore, S3Store

from release import aws_login
from release.repository.bucket import google
from release.repository.bucket.errors import BucketError
from services.lib.text.redaction import shown_invalid_url

if TYPE_CHECKING:  # These exist only in the stubs.
    from obstore.store import GCSCredential, S3Credential

SCHEMES = ("s3", "gs", "az")
INSTANCE_IDENTITY = "STRAKE_INSTANCE_IDENTITY"

_NAME = re.compile(r"[a-z0-9$][a-z0-9._-]{1,221}")  # Azure has containers such as `$web`.
_SEGMENT = re.compile(r"[A-Za-z0-9_+=@~-][A-Za-z0-9._+=@~-]*")
_OR_INSTANCE = f"on a cloud machine that has its own identity, set {INSTANCE_IDENTITY}=1"
_AZURE_SECRETS = (
    "AZURE_STORAGE_ACCOUNT_KEY",
    "AZURE_STORAGE_ACCESS_KEY",
    "AZURE_STORAGE_SAS_KEY",
    "AZURE_STORAGE_SAS_TOKEN",
    "AZURE_STORAGE_TOKEN",
)


def is_bucket(text: str) -> bool:
    """Return whether a text is meant as the URL of a bucket."""
    scheme, separator, _ = text.partition("://")
    return bool(separator) and scheme.lower() in SCHEMES


def parse_url(url: str) -> tuple[str, str, str]:
    """Return the scheme, the bucket and the prefix of a URL. Raises BucketError."""
    scheme, _, rest = url.strip().partition("://")
    name, _, prefix = rest.rstrip("/").partition("/")
    hint = f"write it like {scheme.lower()}://acme-os/releases"
    if not _NAME.fullmatch(name):
        shown = shown_invalid_url(rest).partition("/")[0]
        problem = "must not have a login" if "@" in rest else "is not the name of a bucket"
        raise BucketError(f"{scheme}://{shown} {problem}", hint)
    if prefix and not all(map(_SEGMENT.fullmatch, prefix.split("/"))):
        raise BucketError(
            f"{prefix.partition('?')[0]!r} is not a valid path in a bucket",
            f"{hint}, with letters, digits and any of . _ - + = @ ~",
        )
    return scheme.lower(), name, prefix


def connect(scheme: str, name: str, *, checksums: bool = False) -> ObjectStore:
    """Return obstore's client for a bucket. No request is sent to the bucket yet.

    With `checksums`, each upload to S3 has a header with its SHA-256.

    Raises:
        BucketError: there are no credentials, or a variable is invalid.
    """
    try:
        if scheme == "s3":
            return _s3(name, os.environ, checksums)
        return {"gs": _google, "az": _azure}[scheme](name, os.environ)
    except (BaseError, ValueError) as error:
        reason = str(error).partition("\n")[0]
        raise BucketError(f"{scheme}://{name} cannot be opened: {reason}") from error


def _options(endpoint: str | None) -> dict[str, Any]:
    if endpoint and not re.fullmatch(r"https?://[^\s/@]+(/\S*)?", endpoint):
        raise ValueError("its endpoint must be a URL such as https://storage.example.org")
    client: dict[str, object] = {
        "allow_http": bool(endpoint and endpoint.startswith("http://")),
        "connect_timeout": datetime.timedelta(seconds=10),
        "timeout": datetime.timedelta(minutes=5),  # Large files are transferred in parts.
    }
    if authorities := os.environ.get("AWS_CA_BUNDLE") or os.environ.get("SSL_CERT_FILE"):
        with suppress(OSError):
            client["root_certificate"] = Path(authorities).read_bytes()
    retries = {"max_retries": 5, "retry_timeout": datetime.timedelta(minutes=3)}
    return {"client_options": client, "retry_config": retries}


def _s3(name: str, env: Mapping[str, str], checksums: bool) -> ObjectStore:
    endpoint = env.get("AWS_ENDPOINT_URL_S3") or env.get("AWS_ENDPOINT_URL")
    endpoint = endpoint or env.get("AWS_ENDPOINT")
    region = env.get("AWS_REGION") or env.get("AWS_DEFAULT_REGION")
    options: dict[str, Any] = {"checksum_algorithm": "SHA256"} if checksums else {}
    if not (env.get("AWS_ACCESS_KEY_ID") and env.get("AWS_SECRET_ACCESS_KEY")):
        options["credential_provider"] = _aws_credentials(name, env)
    if not (endpoint and region):
        profile_endpoint, profile_region = _aws_profile(name)
        endpoint = endpoint or profile_endpoint
        region = region or profile_region
    options |= {"endpoint": endpoint.rstrip("/")} if endpoint else {}
    options |= {"region": region} if region else {}
    return S3Store(name, **options, **_options(endpoint))


def _aws_profile(name: str) -> tuple[str | None, str | None]:
    """Return the S3 endpoint and the region of the profile that AWS's own tools would use."""
    try:
        session = botocore.session.get_session()
        profile = session.get_scoped_config()
        endpoint = None
        if not session.get_config_variable("ignore_configured_endpoint_urls"):
            endpoint = ConfiguredEndpointProvider(session.full_config, profile, "s3").provide()
    except BotoCoreError as error:
        raise BucketError(f"the AWS profile for s3://{name} cannot be used: {error}") from error
    return endpoint, profile.get("region")


def _aws_credentials(name: str, env: Mapping[str, str]) -> object:
    """Return a provider of the credentials that AWS's own tools would use."""
    try:
        session = botocore.session.get_session()
        if env.get(INSTANCE_IDENTITY) != "1":
            # This is the provider that asks the instance metadata address.
            session.get_component("credential_provider").remove("iam-role")
        found = session.get_credentials()
        if not found:
            raise BucketError(
                f"there are no credentials for s3://{name}",
                f"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE; {_OR_INSTANCE}",
            )
        found.get_frozen_credentials()  # Some are fetched only on first use, which may fail.
    except MissingDependencyException as error:
        raise BucketError(f"s3://{name}: {aws_login.UNSUPPORTED}", aws_login.HINT) from error
    except (BotoCoreError, ClientError, OSError) as error:
        raise BucketError(f"the credentials for s3://{name} cannot be used: {error}") from error

    def provide() -> S3Credential:
        # botocore renews credentials that have less than ten minutes left, so obstore may keep
        # these for nine.
        current = found.get_frozen_credentials()
        return {
            "access_key_id": str(current.access_key),
            "secret_access_key": str(current.secret_key),
            "token": current.token,
            "expires_at": datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=9),
        }

    return provide


def _google(name: str, env: Mapping[str, str]) -> ObjectStore:
    options = _options(env.get("GOOGLE_BASE_URL"))
    token = env.get("GOOGLE_OAUTH_ACCESS_TOKEN")
    account = _google_account(env)

    def provide() -> GCSCredential:
        value, expires = (token, None) if token else google.exchange(account)
        return {"token": value, "expires_at": expires}

    if token or account.get("type") == "external_account":
        # Try it once here, because an error that passes through obstore would lose its hint.
        provide()
        return GCSStore(name, credential_provider=provide, **options)
    keys = env.get("GOOGLE_SERVICE_ACCOUNT") or env.get("GOOGLE_SERVICE_ACCOUNT_KEY")
    if not (account or keys or env.get(INSTANCE_IDENTITY) == "1"):
        raise BucketError(
            f"there are no credentials for gs://{name}",
            "set GOOGLE_APPLICATION_CREDENTIALS, or run `gcloud auth application-default login`; "
            + _OR_INSTANCE,
        )
    return GCSStore(name, **options)


def _google_account(env: Mapping[str, str]) -> Mapping[str, Any]:
    """Return the application default credentials, or an empty mapping."""
    given = env.get("GOOGLE_APPLICATION_CREDENTIALS")
    default = Path(env.get("HOME", "/"), ".config/gcloud/application_default_credentials.json")
    if not given and not default.exists():
        return {}
    try:
        return dict(json.loads(Path(given or default).read_bytes()))
    except (OSError, ValueError, TypeError) as error:
        raise BucketError(
            f"{given or default} is not a file with Google credentials: {error}",
            "set GOOGLE_APPLICATION_CREDENTIALS to the absolute path of one",
        ) from error


def _azure(name: str, env: Mapping[str, str]) -> ObjectStore:
    options = _options(env.get("AZURE_STORAGE_ENDPOINT"))
    account = env.get("AZURE_STORAGE_ACCOUNT_NAME") or env.get("AZURE_STORAGE_ACCOUNT")
    if not account:
        raise BucketError(f"az://{name} needs a storage account", "set AZURE_STORAGE_ACCOUNT_NAME")
    if key := env.get("AZURE_STORAGE_KEY"):  # Azure's own command uses this name.
        options["account_key"] = key
    is_application = (
        env.get("AZURE_CLIENT_ID")
        and env.get("AZURE_TENANT_ID")
        and (env.get("AZURE_FEDERATED_TOKEN_FILE") or env.get("AZURE_CLIENT_SECRET"))
    )
    has_login = env.get("AZURE_USE_AZURE_CLI") == "true" or env.get(INSTANCE_IDENTITY) == "1"
    if not (key or is_application or has_login or any(map(env.get, _AZURE_SECRETS))):
        raise BucketError(
            f"there are no credentials for az://{name}",
            "set AZURE_STORAGE_ACCOUNT_KEY, or AZURE_USE_AZURE_CLI=true after `az login`; "
            + _OR_INSTANCE,
        )
    return AzureStore(name, account_name=account, **options)
