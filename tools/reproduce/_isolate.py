"""The environment of a build that shares only packages and mirror settings with its host."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from services.lib import files
from services.lib.proc import network_env
from tools.debian import mirrors, settings, source_order
from tools.debian.store import as_store_error, blob_path
from tools.workspace import store_dir

_INHERITED_ENV = (
    "PATH",
    "PANTS_BOOTSTRAP_PYTHON",
    "STRAKE_PYTHON",
    "LD_LIBRARY_PATH",
)


@contextmanager
def isolated(base: Path, host: Mapping[str, str]) -> Iterator[dict[str, str]]:
    """Yield the variables for a build whose home directory and caches are below `base`.

    `host` is the host's environment. The build gets a package store of its own, which starts with
    the packages in the host's store. The build downloads other packages from the host's mirrors,
    and checks the hash of each. Afterwards, those downloads are added to the host's store.

    Raises:
        MirrorError: a mirror setting is malformed.
        StoreError: a store cannot be written.
    """
    home = base / "home"
    home.mkdir(parents=True, exist_ok=True)
    env = {
        **_python_settings(host),
        **network_env(host),
        **_mirror_settings(host),
        "HOME": str(home),
        "XDG_CACHE_HOME": str(base / "cache"),
    }
    if archive := settings.snapshot_archive(store_dir(host), host):
        env[source_order.SNAPSHOT] = archive
    _share_packages(store_dir(host), store_dir(env))
    yield env
    _share_packages(store_dir(env), store_dir(host))


def _python_settings(host: Mapping[str, str]) -> dict[str, str]:
    found = {name: host[name] for name in host if name in _INHERITED_ENV or name.startswith("PIP_")}
    home = Path(host.get("HOME", "/"))
    if (pip_config := home / ".config/pip/pip.conf").is_file():
        found.setdefault("PIP_CONFIG_FILE", str(pip_config))
    return found


def _mirror_settings(host: Mapping[str, str]) -> dict[str, str]:
    """Return the mirrors that the host's user has set, as environment variables.

    The build has another home directory and store, so it cannot read the user's settings files.
    """
    store = store_dir(host)
    names = (source_order.CONTENT, source_order.DEBIAN)
    if not any(values.get(name) for _, values in settings.layers(store, host) for name in names):
        return {}  # The build reads apt's sources itself, if it has something to download.
    found = {}
    for mirror in mirrors.choose_preferred(store, host).mirrors:
        if isinstance(mirror, source_order.ContentMirror):
            found[source_order.CONTENT] = mirror.base
        elif isinstance(mirror, source_order.DebianMirror):
            found[source_order.DEBIAN] = f"{mirror.debian} {mirror.security}"
    return found


def _share_packages(source: Path, target: Path) -> None:
    for package in source.glob("store/sha256/*/[!.]*"):  # Unfinished downloads start with a dot.
        if not (copy := blob_path(target, package.name)).exists():
            with as_store_error(copy), suppress(FileExistsError):
                copy.parent.mkdir(parents=True, exist_ok=True)
                files.link_or_copy(package, copy)
