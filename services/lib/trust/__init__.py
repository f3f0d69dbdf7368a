"""The TUF client for release repositories. The update agent and `./strake verify` use it.

Servers, mirrors and the network are not trusted. Starting from a pinned root, TUF
(theupdateframework.io, version 1.0) establishes which metadata is authentic and fresh. That
metadata lists every target file with its length and SHA-256. python-tuf does the verification.

The parts, from top to bottom:

    rebuilds               requires that the owner's rebuilders have reproduced a file
    vulnerabilities        the format of a release's list of known vulnerabilities
    session                the entry point. It refreshes the metadata and downloads verified targets
    source                 the location of a repository
    oci_fetch, oci_stores  the fetcher for an OCI export, and the places that can hold one
    explain                maps python-tuf's exceptions to ours
    fetch                  the fetchers for a local directory and for HTTP
    cache                  the local store of trusted metadata
    statements             reads what rebuilders have signed
    layout, file_names     the roles, target paths and custom fields of a repository
    expiry                 how old a repository's metadata may be
    errors                 the exceptions

The package needs python-tuf, securesystemslib and urllib3, which are pure Python, and
pyca/cryptography.
"""

from services.lib.http.pacing import MinimumRate
from services.lib.trust.errors import (
    ClockError,
    EndlessDataError,
    ExpiredError,
    MetadataError,
    MismatchError,
    NotFoundError,
    RangeNotSupportedError,
    RollbackError,
    RootError,
    ServerBusyError,
    SignatureError,
    SlowDownloadError,
    TestKeyError,
    TrustError,
    UnreachableError,
)
from services.lib.trust.expiry import Expiry, Freshness
from services.lib.trust.fetch import DirectoryFetcher, HttpFetcher
from services.lib.trust.layout import PINNED_ROOT, Blob, Channel, Offer, Withdrawal
from services.lib.trust.session import (
    LIMITS,
    Delta,
    Session,
    Target,
    first_trusted_session,
    matches_target,
    session,
)
from services.lib.trust.source import Source, is_url

__all__ = [
    "LIMITS",
    "PINNED_ROOT",
    "Blob",
    "Channel",
    "ClockError",
    "Delta",
    "DirectoryFetcher",
    "EndlessDataError",
    "ExpiredError",
    "Expiry",
    "Freshness",
    "HttpFetcher",
    "MetadataError",
    "MinimumRate",
    "MismatchError",
    "NotFoundError",
    "Offer",
    "RangeNotSupportedError",
    "RollbackError",
    "RootError",
    "ServerBusyError",
    "Session",
    "SignatureError",
    "SlowDownloadError",
    "Source",
    "Target",
    "TestKeyError",
    "TrustError",
    "UnreachableError",
    "Withdrawal",
    "first_trusted_session",
    "is_url",
    "matches_target",
    "session",
]
