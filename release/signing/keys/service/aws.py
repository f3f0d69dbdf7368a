"""A key in AWS KMS. boto3 finds the credentials, as the AWS command line does."""

import os
import time
from contextlib import suppress
from dataclasses import replace
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    MissingDependencyException,
    NoCredentialsError,
    NoRegionError,
)

from release import aws_login
from release.signing.keys.service.key import KeyType, NoSuchKeyError, ServiceError, one_line
from release.signing.keys.service.uri import ServiceUri
from services.lib.runtime.retry import Backoff

_SPECS = {KeyType.P256: "ECC_NIST_P256", KeyType.RSA: "RSA_2048"}
_ALGORITHMS = {KeyType.P256: "ECDSA_SHA_256", KeyType.RSA: "RSASSA_PKCS1_V1_5_SHA_256"}
_PERMISSIONS = {
    "get_public_key": "kms:GetPublicKey",
    "sign": "kms:Sign",
    "create_key": "kms:CreateKey",
    "create_alias": "kms:CreateAlias",
}
_LOG_IN = "set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
NEW_KEY_DELAYS_S = tuple(Backoff(0.25, 8.0).delays(12))
"""KMS is eventually consistent: for a while, any request may fail to find a new key."""

_created: set[str] = set()
"""The ARNs of the keys that this process has created. A ceremony opens each of them again."""
_clients: dict[object, Any] = {}
"""Clients by their settings. A keyring has several keys, and each client would log in again."""


class KmsKey:
    """The backend for `awskms:KEY`, where KEY is an alias, a key ID or an ARN."""

    def __init__(self, uri: ServiceUri) -> None:
        self._uri = uri
        self._key = uri.path

    def public_key(self) -> bytes:
        """Return the public key. From now on the key's ARN is used, since an alias can move."""
        reply = self._call("get_public_key", KeyId=self._key)
        if reply.get("KeyUsage") != "SIGN_VERIFY":
            raise ServiceError(f"{self._uri} is not a key for signing", "its usage must be to sign")
        self._key = reply["KeyId"]
        return bytes(reply["PublicKey"])

    def sign(self, digest: bytes, key_type: KeyType) -> bytes:
        """Sign a digest."""
        reply = self._call(
            "sign",
            KeyId=self._key,
            Message=digest,
            MessageType="DIGEST",
            SigningAlgorithm=_ALGORITHMS[key_type],
        )
        return bytes(reply.get("Signature", b""))

    def create(self, key_type: KeyType) -> None:
        """Create a key, and give it the URI's alias."""
        _, is_alias, name = self._uri.path.partition("alias/")
        if not is_alias:
            raise ServiceError(f"{self._uri} does not exist", "to create a key, name an alias")
        created = self._call(
            "create_key", KeySpec=_SPECS[key_type], KeyUsage="SIGN_VERIFY", Description=name
        )
        self._key = created["KeyMetadata"]["Arn"]
        _created.add(self._key)
        try:
            self._call("create_alias", AliasName=f"alias/{name}", TargetKeyId=self._key)
        except ServiceError as error:
            hint = f"the key {self._key} was created without an alias; delete it, or name it"
            raise ServiceError(error.message, hint) from error

    def pinned(self) -> ServiceUri:
        """Return the URI with the key's ARN, which includes the region."""
        parameters = {k: v for k, v in self._uri.parameters.items() if k != "region"}
        return replace(self._uri, path=self._key, parameters=parameters)

    def _call(self, operation: str, **arguments: object) -> Any:
        """Call KMS. Retry for a while if it does not find a key that this process has created."""
        delays = NEW_KEY_DELAYS_S if self._key in _created else ()
        for delay in delays:
            with suppress(NoSuchKeyError):
                return self._call_once(operation, **arguments)
            time.sleep(delay)
        return self._call_once(operation, **arguments)

    def _call_once(self, operation: str, **arguments: object) -> Any:
        try:
            return getattr(self._client(), operation)(**arguments)
        except NoCredentialsError as error:
            raise ServiceError(f"{self._uri}: there are no AWS credentials", _LOG_IN) from error
        except MissingDependencyException as error:
            raise ServiceError(f"{self._uri}: {aws_login.UNSUPPORTED}", aws_login.HINT) from error
        except NoRegionError as error:
            hint = "set AWS_REGION, or append ?region=REGION"
            raise ServiceError(f"{self._uri}: there is no AWS region", hint) from error
        except ClientError as error:
            code = error.response.get("Error", {}).get("Code", "")
            kind = NoSuchKeyError if code == "NotFoundException" else ServiceError
            hint = f"this needs {_PERMISSIONS[operation]}" if "AccessDenied" in code else ""
            raise kind(f"{self._uri}: {one_line(error)}", hint) from error
        except (BotoCoreError, OSError, ValueError) as error:
            hint = "check the AWS settings, such as AWS_ENDPOINT_URL_KMS and AWS_PROFILE"
            raise ServiceError(f"{self._uri}: {one_line(error)}", hint) from error

    def _client(self) -> Any:
        path = self._uri.path
        parameters = self._uri.parameters
        # An ARN is like arn:aws:kms:REGION:ACCOUNT:key/ID.
        region = path.split(":")[3] if path.startswith("arn:") else parameters.get("region")
        if parameters.get("region", region) != region:
            raise ServiceError(f"{self._uri} names two regions", "remove the parameter region")
        region = region or os.environ.get("AWS_REGION") or None
        profile = parameters.get("profile")
        settings = frozenset(
            (name, value) for name, value in os.environ.items() if name.startswith("AWS_")
        )
        if (region, profile, settings) not in _clients:
            config = Config(connect_timeout=10, read_timeout=30, retries={"mode": "standard"})
            session = boto3.Session(profile_name=profile, region_name=region)
            _clients[region, profile, settings] = session.client("kms", config=config)
        return _clients[region, profile, settings]
