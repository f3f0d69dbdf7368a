import hashlib

import pytest

from tools.debian import fetch
from tools.debian.lock import LockedPackage
from tools.debian.store import blob_path, content_path
from tools.reproduce import isolated
from tools.workspace import store_dir

DATA = b"a package"
DIGEST = hashlib.sha256(DATA).hexdigest()
POOL = "debian/pool/main/a/a_1_all.deb"
PACKAGE = LockedPackage("a", "1", "all", "trixie", POOL, DIGEST, len(DATA))


def put(path, data=DATA):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def fetched_in_isolation(base, host):
    with isolated(base, host) as env:
        assert store_dir(env).is_relative_to(base)
        assert "STRAKE_MIRROR" in env or "STRAKE_DEBIAN_MIRROR" in env  # never the host's apt
        return fetch.ensure([PACKAGE], store_dir(env), env=env)["a"].read_bytes()


@pytest.mark.parametrize("in_file", [False, True])
@pytest.mark.parametrize(
    ("variable", "key", "path"),
    [("STRAKE_MIRROR", "content", content_path(DIGEST)), ("STRAKE_DEBIAN_MIRROR", "debian", POOL)],
)
def test_a_host_that_has_never_built_downloads_from_its_mirror_once(
    tmp_path, variable, key, path, in_file
):
    mirror, host = tmp_path / "mirror", {"HOME": str(tmp_path / "home")}
    put(mirror / path)
    if in_file:
        put(tmp_path / "home/.config/strake/config.toml", f'[mirror]\n{key} = "{mirror}"'.encode())
    else:
        host[variable] = str(mirror)
    assert fetched_in_isolation(tmp_path / "first", host) == DATA
    (mirror / path).unlink()
    assert fetched_in_isolation(tmp_path / "second", host) == DATA


def test_a_damaged_package_of_the_host_is_not_used(tmp_path):
    host = {"HOME": str(tmp_path / "home"), "STRAKE_DEBIAN_MIRROR": str(tmp_path / "mirror")}
    put(tmp_path / "mirror" / POOL)
    put(blob_path(store_dir(host), DIGEST), DATA.upper())
    assert fetched_in_isolation(tmp_path / "build", host) == DATA


def test_only_finished_downloads_are_shared(tmp_path):
    host = {"HOME": str(tmp_path / "home")}
    package = blob_path(store_dir(host), DIGEST)
    for path in (package, package.with_name(f".unverified-{DIGEST}"), store_dir(host) / "kept/a"):
        put(path)
    with isolated(tmp_path / "build", host) as env:
        shared = [path for path in (tmp_path / "build").rglob("*") if path.is_file()]
    assert shared == [blob_path(store_dir(env), DIGEST)]


def test_only_the_settings_for_downloads_are_inherited(tmp_path):
    wanted = {"PIP_INDEX_URL": "file:///index", "https_proxy": "http://127.0.0.1:3128"}
    with isolated(tmp_path / "build", {"HOME": str(tmp_path), "CFLAGS": "-O0", **wanted}) as env:
        own = {"HOME": f"{tmp_path}/build/home", "XDG_CACHE_HOME": f"{tmp_path}/build/cache"}
        assert env == wanted | own | {"STRAKE_DEBIAN_SNAPSHOT": "off"}
