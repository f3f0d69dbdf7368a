"""Write the source code of a release into a directory, which can hold many releases.

    sha256/ab/abcdef...    every file once, by hash
    VERSION/               hard links with the files' names, `sources.json`, `SHA256SUMS` and
                           `index.html`

A *gap* is a part of the release whose source cannot be found. VERSION appears only when it has no
gaps, or when the user has accepted them. For a bucket, it is written in the cache and then
uploaded, with `index.html` last.
"""

import hashlib
import json
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from release.assurance.rebuilds.published import PublishedRelease
from release.contents.artifacts import BRANDS
from release.errors import ReleaseError
from release.publishing.frame import render
from release.repository import Repository, Store, withdrawn
from release.repository.bucket import BucketPath, contents
from release.repository.bucket.client import TRANSFERS, in_parallel
from release.repository.bucket.contents import DigestError
from release.source_tree.git import WorkTree
from release.workflows.sources import own, sdists
from release.workflows.sources.collect import Collection, Gap, Network, collect
from services.lib import files
from services.lib.release.version import Version
from services.lib.runtime import locks
from tools.brand import load_brand
from tools.debian.store import content_path
from tools.workspace import cache_dir

DIRECTORY = "sources"
"""The directory of a repository in which sources are published."""
INDEX = "sources.json"

_TEMPLATES = Path(__file__).with_name("templates")


class SourcesError(ReleaseError):
    """The sources of a release cannot be written."""


@dataclass(frozen=True, slots=True)
class Result:
    """What was collected. `index` is the content of sources.json.

    Attributes:
        directory: the release's directory, or None if gaps kept it from being written.
        private_keys: the committed key files that were left out of the source tree.
    """

    index: Mapping[str, Any]
    gaps: tuple[Gap, ...]
    directory: Path | None
    private_keys: tuple[str, ...]


def channels_with(repository: Repository, version: Version) -> list[str]:
    """Return the channels that offer a version."""
    state = repository.state()
    channels = [(name, state.channel(name)) for name in state.channel_names()] if state else []
    return [name for name, channel in channels if channel and channel.offer(version)]


def write(
    tree: WorkTree,
    repository: Repository,
    release: PublishedRelease,
    directory: Path,
    network: Network,
    *,
    accept_gaps: bool = False,
    earlier: Path | None = None,
) -> Result:
    """Collect the sources of a release in `directory`. Files from earlier runs are reused.

    `earlier` is where those runs have written, if that is not `directory`.

    Raises:
        SourcesError: the directory is in use, or has something else under the version's name.
        GitError: the release's commit is not in `tree`.
        DebianError: a mirror is unreachable, or the directory cannot be written.
    """
    manifest = release.manifest
    out = Store(directory)
    target = directory / str(manifest.version)
    _check_replaceable(target, manifest.digest)
    if isinstance(directory, BucketPath):
        out.probe()
        local = cache_dir() / "published-sources"
        shutil.rmtree(local / target.name, ignore_errors=True)  # It may be another brand's.
        network = replace(network, recover=partial(_recover, directory))
        result = write(
            tree, repository, release, local, network, accept_gaps=accept_gaps, earlier=directory
        )
        if result.directory is None:
            return result
        network.note(f"uploading to {target}")
        _upload(result.directory, result.index, directory)
        return replace(result, directory=target)
    busy = SourcesError(f"another command is writing to {directory}", "wait for it to finish")
    with tempfile.TemporaryDirectory(prefix="strake-sources-") as scratch:
        network.note(f"checking out {release.commit[:12]}")
        clone = tree.clone(release.commit, Path(scratch, "clone"))
        brand = load_brand(clone.root / BRANDS / release.brand)
        name = f"{brand.id}_{manifest.version}"
        archive, private_keys = own.source_tree(clone, release.brand, name)
        offering = channels_with(repository, manifest.version)
        channel = (offering or withdrawn.channels_of(repository.state(), manifest.version))[0]
        own_files = {
            f"{name}.tar.gz": archive,
            "kernel/config": own.kernel_config(repository, channel, manifest),
        }
        for shard in range(256):
            out.make_directory(directory / "sha256" / f"{shard:02x}")
        with locks.held(directory, busy=busy):
            collected = collect(clone.root, brand, directory, network)
            wheels = own.python_packages(repository, channel, manifest)
            of_python, gaps = _python_sources(wheels, earlier or directory, network)
            own_files |= of_python
            collected = replace(collected, gaps=(*collected.gaps, *gaps))
            index = _index(release, own_files, collected)
            if collected.gaps and not accept_gaps:
                return Result(index, collected.gaps, None, private_keys)
            for data in own_files.values():
                out.replace(directory / content_path(hashlib.sha256(data).hexdigest()), data)
            title = f"Source code of {brand.pretty_name(manifest.version)}"
            _link(out, target, index, _page(title, index, collected.gaps))
    return Result(index, collected.gaps, target, private_keys)


def _python_sources(
    wheels: Sequence[tuple[str, str]], directory: Path, network: Network
) -> tuple[dict[str, bytes], list[Gap]]:
    """Return the source distributions by their paths in a release's folder, and the gaps."""
    by_path: dict[str, bytes] = {}
    gaps = []
    for name, version in wheels:
        folder = f"python/{name}_{version}/"
        network.note(f"getting the source of {name} {version}")
        try:
            file, data = _collected(directory, folder) or sdists.download(name, version)
            by_path[folder + file] = data
        except sdists.NoSdistError as error:
            gaps.append(Gap(f"Python package {name} {version}", "", error.message))
    return by_path, gaps


def _collected(directory: Path, folder: str) -> tuple[str, bytes] | None:
    """Return the name and content of an sdist that an earlier run has collected in `folder`."""
    if not directory.is_dir():
        return None
    for release in sorted(directory.iterdir(), key=str, reverse=True):
        with suppress(OSError, ValueError, KeyError, TypeError):
            for row in json.loads((release / INDEX).read_bytes())["files"]:
                if row["path"].startswith(folder):
                    data = (directory / content_path(row["sha256"])).read_bytes()
                    if hashlib.sha256(data).hexdigest() == row["sha256"]:
                        return row["path"].rpartition("/")[2], data
    return None


def _recover(directory: Path, sha256: str, path: Path) -> None:
    with suppress(FileNotFoundError, DigestError):
        contents.download(directory / content_path(sha256), path, sha256)


def _upload(local: Path, index: Mapping[str, Any], directory: BucketPath) -> None:
    """Upload each content once. The server copies it to its names."""
    target = directory / local.name
    out = Store(directory)

    def upload(row: Mapping[str, Any]) -> None:
        blob = directory / content_path(row["sha256"])
        contents.transfer(local / row["path"], blob, row["sha256"], row["size"])
        # A copy would inherit the blob's cache policy, and only Debian's names never change.
        is_from_debian = "source" in row
        source = blob if is_from_debian else local / row["path"]
        contents.transfer(source, target / row["path"], row["sha256"], row["size"])

    # The index goes first, so that `_check_replaceable` lets an interrupted upload be repeated.
    out.replace(target / INDEX, (local / INDEX).read_bytes())
    in_parallel(upload, index["files"], TRANSFERS)
    for name in ("SHA256SUMS", "index.html"):
        out.replace(target / name, (local / name).read_bytes())


def _check_replaceable(target: Path, manifest_digest: str) -> None:
    """Raise SourcesError if `target` exists, unless it has the sources of this very release."""
    try:
        if (
            not target.exists()
            or json.loads((target / INDEX).read_bytes())["manifest"] == manifest_digest
        ):
            return
    except OSError, ValueError, KeyError, TypeError:
        pass
    raise SourcesError(
        f"{target} exists, and does not hold the sources of this release",
        "choose another directory, or remove it",
    )


def _index(
    release: PublishedRelease, own_files: Mapping[str, bytes], collected: Collection
) -> dict[str, Any]:
    rows = [
        {"path": path, "sha256": hashlib.sha256(data).hexdigest(), "size": len(data)}
        for path, data in own_files.items()
    ]
    rows += [
        {
            "path": f"debian/{source.name}_{source.version.replace(':', '_')}/{file.name}",
            "sha256": file.sha256,
            "size": file.size,
            "source": source.name,
            "source_version": source.version,
        }
        for source, listed in collected.files.items()
        for file in listed
    ]
    return {
        "version": 1,
        "release": str(release.manifest.version),
        "manifest": release.manifest.digest,
        "commit": release.commit,
        "complete": not collected.gaps,
        "gaps": [asdict(gap) for gap in collected.gaps],
        "files": rows,
    }


def _page(title: str, index: Mapping[str, Any], gaps: tuple[Gap, ...]) -> str:
    return render(_TEMPLATES / "index.html", title=title, files=index["files"], gaps=gaps)


def _link(out: Store, target: Path, index: Mapping[str, Any], page: str) -> None:
    """Build the release's directory under a hidden name, and then rename it."""
    new = target.with_name(f".{target.name}.new")
    old = target.with_name(f".{target.name}.old")
    for leftover in (new, old):
        shutil.rmtree(leftover, ignore_errors=True)
    for row in index["files"]:
        path = new / row["path"]
        out.make_directory(path.parent)
        source = out.directory / content_path(row["sha256"])
        if not files.link(source, path):
            shutil.copyfile(source, path)
            out.set_permissions(path)
    sums = "".join(f"{row['sha256']}  {row['path']}\n" for row in index["files"])
    texts = {"SHA256SUMS": sums, "index.html": page, INDEX: json.dumps(index, indent=1) + "\n"}
    for name, text in texts.items():
        out.replace(new / name, text.encode())
    if target.exists():
        target.rename(old)
    new.rename(target)
    files.sync_directory(out.directory)
    shutil.rmtree(old, ignore_errors=True)
