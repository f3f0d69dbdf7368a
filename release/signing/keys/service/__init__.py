"""Keys that never leave a key service. One operation serves every role: sign this SHA-256 digest.

    awskms:alias/NAME, awskms:ARN    AWS KMS; optional parameters: region, profile
    vault:MOUNT/NAME?version=1       the transit engine of Vault or OpenBao
    command:PROGRAM?key=NAME         an external command, for every other service

The parts, from top to bottom:

    backends             opens or creates the key at a URI
    aws, vault, command  the backends
    identity             the OpenID Connect token of a CI job
    key                  `ServiceKey`, which verifies each signature, and the protocol that a
                         backend implements
    uri                  parses the URIs above
"""

from release.signing.keys.service.backends import credential_variables, open_key, provide_key
from release.signing.keys.service.key import KeyType, ServiceError, ServiceKey
from release.signing.keys.service.uri import ServiceUri, is_service_uri

__all__ = [
    "KeyType",
    "ServiceError",
    "ServiceKey",
    "ServiceUri",
    "credential_variables",
    "is_service_uri",
    "open_key",
    "provide_key",
]
