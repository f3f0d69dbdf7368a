"""What to build, where the result goes, and what came of it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import BinaryIO, Literal

from services.lib.buildkit.llb import Network, State

OutputType = Literal["oci", "docker", "tar", "local", "image", "registry"]


@dataclass(frozen=True, slots=True)
class OciLayout:
    """An image in an OCI layout directory. The default is its only image, or `latest`."""

    directory: Path
    digest: str = ""
    tag: str = ""


@dataclass(frozen=True, slots=True)
class Dockerfile:
    """A build from a Dockerfile.

    Attributes:
        context: a directory, or the URL of a Git repository or an archive.
        file: the Dockerfile. The default is `Dockerfile` or `Containerfile` in the context. With a
            URL, it is a path in the repository.
        text: the content of the Dockerfile, in place of `file`.
        ignore_file: replaces `FILE.dockerignore` and the context's `.dockerignore`.
        contexts: what names in `FROM` and `COPY --from` mean: a directory, an image in a layout, or
            a URL such as `docker-image://alpine:3`.
        network: the network of `RUN`.
        no_cache: True, or the names of the stages, to build without the cache.
        pull: whether to look for newer base images, although the daemon has them.
        source_date_epoch: the time of the image and the latest time of its new files, in seconds.
        attrs: further options of the frontend, such as `add-hosts`.
    """

    context: Path | str
    _: KW_ONLY
    file: Path | None = None
    text: bytes | None = None
    ignore_file: Path | None = None
    target: str = ""
    args: Mapping[str, str] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)
    contexts: Mapping[str, Path | OciLayout | str] = field(default_factory=dict)
    platforms: Sequence[str] = ()
    network: Network = "default"
    no_cache: bool | Sequence[str] = False
    pull: bool = False
    source_date_epoch: int | None = None
    attrs: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Graph:
    """A build from LLB.

    Attributes:
        config: the `config` object of the OCI image configuration, such as `{"Cmd": ["/app"]}`.
        platform: such as `linux/arm64`. The default is the daemon's.
        source_date_epoch: as for `Dockerfile`.
    """

    state: State
    _: KW_ONLY
    config: Mapping[str, object] | None = None
    platform: str = ""
    source_date_epoch: int | None = None


@dataclass(frozen=True, slots=True)
class Output:
    """A destination of the result.

    `oci` and `docker` write an image archive to `dest`, or a layout directory with the attribute
    `tar=false`. `tar` and `local` write the file system, as an archive or into a directory. `image`
    stores the image in the daemon, and `registry` pushes it. `attrs` are the exporter's options,
    such as `name` and `compression`.
    """

    type: OutputType
    dest: Path | BinaryIO | None = None
    attrs: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Cache:
    """A build cache outside the daemon.

    `local` needs `directory`, `registry` needs the attribute `ref`, and `inline` needs nothing.
    Other types go to the daemon as they are. To export all stages, set the attribute `mode=max`.
    """

    type: str
    directory: Path | None = None
    attrs: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Result:
    """A finished build. `metadata` holds everything that the exporters reported."""

    metadata: Mapping[str, str]

    @property
    def digest(self) -> str:
        """The digest of the image's manifest or index. It is empty if no output was an image."""
        return self.metadata.get("containerimage.digest", "")

    @property
    def config_digest(self) -> str:
        """The digest of the image's configuration, which is podman's image ID, or empty."""
        return self.metadata.get("containerimage.config.digest", "")
