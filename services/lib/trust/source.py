"""The location of a repository: a web server, a registry or a directory."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from tuf.ngclient.fetcher import FetcherInterface

from services.lib.oci import reference
from services.lib.oci.endpoints import Places
from services.lib.release.rebuilders import RebuilderPolicy
from services.lib.trust.expiry import Expiry
from services.lib.trust.fetch import DirectoryFetcher, HttpFetcher
from services.lib.trust.oci_fetch import OciFetcher
from services.lib.trust.oci_stores import DirectoryStore, RegistryStore


@dataclass(frozen=True, slots=True)
class Source:
    """The location of a repository: its metadata and targets URLs, and the fetcher to use.

    `base` is the URL of the common parent directory, or empty if there is none. `expiry` says how
    old the metadata from this source may be. `rebuilder_policy` says who must have reproduced its
    files, and `kept_statements` is a directory for their statements. See `rebuilds`.
    """

    metadata: str
    targets: str
    fetcher: FetcherInterface
    base: str = ""
    expiry: Expiry = Expiry()
    rebuilder_policy: RebuilderPolicy = field(default_factory=RebuilderPolicy)
    kept_statements: Path | None = None

    @classmethod
    def at(
        cls, place: str, fetcher: FetcherInterface | None = None, podman: Places | None = None
    ) -> Source:
        """Return the source for an HTTP, HTTPS or OCI URL, or for the path of a local directory.

        A directory holds a plain repository or an OCI export.

        Args:
            fetcher: makes the requests or reads the files, in place of the default.
            podman: where to find the logins and certificates for a registry.

        Raises:
            OciError: the URL of a registry is malformed.
        """
        if place.startswith(("http://", "https://")):
            return cls._below(f"{place.rstrip('/')}/", fetcher or HttpFetcher())
        if reference.is_registry(place):
            _, user, password = reference.split_login(place)
            http = fetcher if isinstance(fetcher, HttpFetcher) else HttpFetcher()
            if user:
                http.client.login = (user, password)
            store = RegistryStore(reference.parse(place), http, podman or Places())
            return cls._below(OciFetcher.BASE, OciFetcher(store))
        reader = fetcher or DirectoryFetcher(Path(place))
        if isinstance(reader, DirectoryFetcher) and (export := DirectoryStore.detect(reader)):
            return cls._below(OciFetcher.BASE, OciFetcher(export))
        return cls._below(DirectoryFetcher.BASE, reader)

    @property
    def is_export(self) -> bool:
        """Whether the files are blobs of an OCI artifact."""
        return isinstance(self.fetcher, OciFetcher)

    def has_channel(self, name: str) -> bool:
        """Return False if this is an export that left the channel out."""
        return not isinstance(self.fetcher, OciFetcher) or name in self.fetcher.head.channels

    @classmethod
    def _below(cls, base: str, fetcher: FetcherInterface) -> Source:
        return cls(f"{base}metadata/", f"{base}targets/", fetcher, base)


def is_url(place: str) -> bool:
    """Return whether `Source.at` takes `place` for a server, and not for a directory."""
    return place.startswith(("http://", "https://")) or reference.is_registry(place)
