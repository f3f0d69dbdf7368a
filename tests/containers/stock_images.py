"""Images of PostgreSQL, Redis, Caddy and nginx, made from locked Debian packages.

Each has the name, the volumes and the default command of the official image that it stands for.
"""

import io
import shlex
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.harness.programs import package_tree
from tools.lab import System

POSTGRES = "docker.io/library/postgres:17"
REDIS = "docker.io/library/redis:8"
CADDY = "docker.io/library/caddy:2"
NGINX = "docker.io/library/nginx:1"
DATA = "/var/lib/postgresql/data"

UPLOAD_TIMEOUT_S = 1200

_POSTGRES_UID = 999
_UNUSED = (
    "usr/share/doc",
    "usr/share/locale",
    "usr/share/man",
    "usr/lib/x86_64-linux-gnu/gconv",
    "usr/share/postgresql/17/man",
)
_JIT_FILES = ("libLLVM", "libz3", "bitcode")
_START_POSTGRES = """\
#!/bin/sh
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    initdb --auth=trust --encoding=UTF8 --locale=C --no-sync
    echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
fi
exec postgres -c 'listen_addresses=*' -c jit=off -c shared_buffers=16MB
"""


def load_nginx(system: System) -> None:
    _import(
        system,
        NGINX,
        package_tree("proxy"),
        ["ENV=PATH=/usr/sbin", "STOPSIGNAL=SIGQUIT", 'CMD ["nginx", "-g", "daemon off;"]'],
        files={"etc/passwd": "nobody:x:65534:65534::/:\n", "etc/group": "nogroup:x:65534:\n"},
        owned=("var/lib/nginx", "var/log/nginx"),
    )


def load_postgres(system: System) -> None:
    _import(
        system,
        POSTGRES,
        package_tree("postgres"),
        [
            "ENV=PATH=/usr/lib/postgresql/17/bin:/usr/bin",
            f"ENV=PGDATA={DATA}",
            "USER=postgres",
            f"VOLUME={DATA}",
            "EXPOSE=5432",
            "STOPSIGNAL=SIGINT",
            'CMD ["/start"]',
        ],
        files={
            "start": _START_POSTGRES,
            "etc/passwd": f"postgres:x:{_POSTGRES_UID}:{_POSTGRES_UID}::/:/bin/sh\n",
        },
        owned=(DATA.lstrip("/"), "var/run/postgresql"),
    )


def load(system: System) -> None:
    """Store PostgreSQL, Redis and Caddy in a system's podman."""
    load_postgres(system)
    tools = package_tree("application")
    path = "ENV=PATH=/usr/bin"
    _import(
        system,
        REDIS,
        tools,
        [path, "VOLUME=/data", "WORKDIR=/data", 'CMD ["redis-server", "--protected-mode", "no"]'],
        without=("usr/bin/caddy",),
    )
    command = 'CMD ["caddy", "run", "--config", "/etc/caddy/Caddyfile", "--adapter", "caddyfile"]'
    _import(system, CADDY, tools, [path, "ENV=XDG_DATA_HOME=/data", "ENV=HOME=/tmp", command])


def _import(
    system: System,
    name: str,
    tree: Path,
    changes: Sequence[str],
    *,
    files: Mapping[str, str] | None = None,
    owned: Sequence[str] = (),
    without: Sequence[str] = (),
) -> None:
    def entry(path: str, kind: bytes, mode: int = 0o755) -> tarfile.TarInfo:
        info = tarfile.TarInfo(path)
        info.type = kind
        info.mode = mode
        return info

    def kept(info: tarfile.TarInfo) -> tarfile.TarInfo | None:
        info.uid = info.gid = 0
        info.uname = info.gname = ""
        info.mode |= 0o555 if info.isdir() or info.mode & 0o100 else 0o444
        is_for_jit = Path(info.name).name.startswith(_JIT_FILES)
        return None if is_for_jit or info.name in (*_UNUSED, *without) else info

    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.add(tree / "usr", "usr", filter=kept)
        for path in ("bin", "lib", "lib64"):
            link = entry(path, tarfile.SYMTYPE)
            link.linkname = f"usr/{path}"
            archive.addfile(link)
        archive.addfile(entry("tmp", tarfile.DIRTYPE, 0o1777))
        for path in owned:
            directory = entry(path, tarfile.DIRTYPE, 0o700)
            directory.uid = directory.gid = _POSTGRES_UID
            archive.addfile(directory)
        for path, text in (files or {}).items():
            file = entry(path, tarfile.REGTYPE)
            file.size = len(text.encode())
            archive.addfile(file, io.BytesIO(text.encode()))
    options = shlex.join(f"--change={change}" for change in changes)
    # Without the `exit`, ssh has the same silent status for a killed podman as for a lost link.
    command = f"podman import --quiet {options} - {name} || exit"
    system.run(command, stdin=data.getvalue(), timeout=UPLOAD_TIMEOUT_S)
