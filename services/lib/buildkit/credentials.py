"""The services through which the daemon gets secrets, SSH agents and registry logins."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path

from services.lib.buildkit.errors import BuildKitError
from services.lib.buildkit.session import header, method
from services.lib.buildkit_api.session_pb2 import Chunk, Credentials, Name
from services.lib.oci import logins
from services.lib.oci.endpoints import Places
from services.lib.oci.reference import Reference
from services.lib.runtime import tasks
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.methods import Kind, Method
from services.lib.transport.stream_calls import StreamCall

Logins = Callable[[str], tuple[str, str] | None]
"""Returns the user name and password for a registry's host. A refresh token has no user name."""

_MAX_SECRET = 500 << 10
_DEFAULT_AGENT = "default"


def stored_login(host: str) -> tuple[str, str] | None:
    """Return the login that `docker login` or `podman login` has stored for a host."""
    login = logins.find(Reference(host, ""), Places())
    if login is None:
        return None
    return ("" if login.user == logins.TOKEN_USER else login.user), login.password


def login_methods(find: Logins) -> list[Method]:
    """Return the service Auth. The daemon exchanges the login for a token itself."""

    async def credentials(request: Name, _call: StreamCall) -> bytes:
        login = await asyncio.to_thread(find, request.name)
        user, password = login or ("", "")
        return Credentials(username=user, secret=password).SerializeToString()

    return [method("/moby.filesync.v1.Auth/Credentials", Kind.UNARY, Name.FromString, credentials)]


def secret_methods(secrets: Mapping[str, bytes | Path]) -> list[Method]:
    """Return the service Secrets. Files are read now. Raises BuildKitError."""
    values = {name: _secret(name, source) for name, source in secrets.items()}

    async def get(request: Name, _call: StreamCall) -> bytes:
        if request.name not in values:
            raise GrpcError(Status.NOT_FOUND, f"secret {request.name}: not found")
        return Chunk(data=values[request.name]).SerializeToString()

    return [method("/moby.buildkit.secrets.v1.Secrets/GetSecret", Kind.UNARY, Name.FromString, get)]


def _secret(name: str, source: bytes | Path) -> bytes:
    if isinstance(source, Path):
        try:
            with source.open("rb") as file:
                source = file.read(_MAX_SECRET + 1)
        except OSError as error:
            message = f"cannot read the secret {name} from {error.filename}: {error.strerror}"
            raise BuildKitError(message) from error
    if len(source) > _MAX_SECRET:
        raise BuildKitError(f"the secret {name} exceeds BuildKit's limit of 500 KiB")
    return source


def ssh_methods(agents: Mapping[str, Path]) -> list[Method]:
    """Return the service SSH for the sockets of agents. Raises BuildKitError."""
    for name, path in agents.items():
        if not path.is_socket():
            raise BuildKitError(
                f"the SSH agent {name} has no socket at {path}",
                "start ssh-agent, add the key with ssh-add, and pass the agent's socket",
            )

    def socket_of(name: str) -> Path:
        if (name := name or _DEFAULT_AGENT) not in agents:
            raise GrpcError(Status.UNKNOWN, f"unset ssh forward key {name}")
        return agents[name]

    async def check(request: Name, _call: StreamCall) -> bytes:
        socket_of(request.name)
        return b""

    async def forward(call: StreamCall) -> None:
        await _forward(call, socket_of("".join(header(call, "buildkit.ssh.id"))))

    return [
        method("/moby.sshforward.v1.SSH/CheckAgent", Kind.UNARY, Name.FromString, check),
        method("/moby.sshforward.v1.SSH/ForwardAgent", Kind.BIDI, Chunk.FromString, forward),
    ]


async def _forward(call: StreamCall, path: Path) -> None:
    try:
        reader, writer = await asyncio.open_unix_connection(path)
    except OSError as error:
        raise BuildKitError(f"cannot reach the SSH agent at {path}: {error.strerror}") from error

    async def requests() -> None:
        async for chunk in call:
            writer.write(chunk.data)
        writer.write_eof()

    with closing(writer):
        async with tasks.running(requests()):
            while data := await reader.read(1 << 16):
                await call.send(Chunk(data=data).SerializeToString())
