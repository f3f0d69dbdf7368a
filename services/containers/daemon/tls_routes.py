"""`PUT /tls` and `DELETE /tls`: open and close the API's TCP port on this host."""

from __future__ import annotations

import tempfile
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from services.containers.api import tls
from services.containers.api.errors import ApiError, Conflict, Invalid
from services.containers.api.messages import Request, Response, known_fields
from services.containers.client.locator import TLS_PORT, parse_host
from services.containers.host import files as host_files
from services.containers.host import paths, systemd
from services.lib import files, proc
from services.lib.errors import StrakeError
from services.lib.systemd import systemctl

_SOCKET, _SERVICE = "gear-tls.socket", "gear-tls.service"
_FILES = {"CA": tls.CA, "Certificate": tls.SERVER_CERTIFICATE, "Key": tls.SERVER_KEY}


def enable(request: Request) -> Response:
    """Install certificates, and open the API's TCP port with mutual TLS."""
    fields = known_fields(request.json(), "the request", Listen=str, **dict.fromkeys(_FILES, str))
    pem = {name: fields.get(field, "").encode() for field, name in _FILES.items()}
    _check_certificates(pem)
    drop_in = _drop_in_path()
    wanted: dict[Path, bytes | None] = {tls.DIRECTORY / name: pem[name] for name in pem}
    previous = {path: path.read_bytes() if path.exists() else None for path in (*wanted, drop_in)}
    listen = _parse_listen(fields["Listen"]) if "Listen" in fields else ""
    if listen:
        wanted[drop_in] = f"[Socket]\nListenStream=\nListenStream={listen}\n".encode()
    was_active = systemctl.is_active(_SOCKET)
    must_bind = not was_active or wanted.get(drop_in, previous[drop_in]) != previous[drop_in]
    if must_bind and _serves_tls():
        raise Invalid("the port cannot be changed through itself", "use --transport ssh")
    host_files.provide("api-tls")
    try:
        _write(wanted)
        if must_bind and not _bind():
            raise Conflict(
                f"cannot listen on {listen or TLS_PORT}: the port is in use, or not allowed",
                "choose another with --listen",
            )
        systemctl.run("enable", _SOCKET)
    except (OSError, StrakeError):
        _write(previous)
        if not was_active:
            systemd.stop([_SOCKET])
        elif must_bind:
            _bind()
        raise
    bound = systemctl.value(_SOCKET, "Listen").partition(" ")[0]
    return Response({"Listen": bound})


def disable(request: Request) -> Response:
    """Close the API's TCP port, and delete its certificates."""
    # Without the CA's file, the connections that are still open get no further answers.
    _write(dict.fromkeys(tls.DIRECTORY / name for name in _FILES.values()))
    if host_files.has_unit(_SOCKET):
        # The service waits for its jobs when it stops, and this may be one of them.
        systemctl.run("stop", *(["--no-block"] if _serves_tls() else []), _SOCKET, _SERVICE)
        _write({_drop_in_path(): None})
        systemctl.run("disable", _SOCKET)
    return Response()


def _drop_in_path() -> Path:
    return paths.real(paths.UNITS / f"{_SOCKET}.d/listen.conf")


def _check_certificates(pem: Mapping[str, bytes]) -> None:
    with tempfile.TemporaryDirectory() as directory:
        for name, data in pem.items():
            Path(directory, name).write_bytes(data)
        try:
            tls.server_context(Path(directory))
        except ApiError:
            raise Invalid("CA, Certificate and the matching Key must be in PEM format") from None


def _parse_listen(text: str) -> str:
    """Return the value of ListenStream= for `[ADDRESS:]PORT`."""
    with suppress(Invalid, ValueError):
        if text.removeprefix(":").isdecimal():
            return str(parse_host(f"any:{text.removeprefix(':')}").port)
        host = parse_host(text)
        if host.port and not (host.user or host.scheme or "%" in text) and ip_address(host.name):
            return str(host)
    raise Invalid(f"cannot listen on {text!r}", "write PORT, IPV4:PORT or [IPV6]:PORT")


def _write(contents: Mapping[Path, bytes | None]) -> None:
    for path, data in contents.items():
        if data is None:
            path.unlink(missing_ok=True)
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            files.write(path, data, mode=0o600 if path.name == tls.SERVER_KEY else 0o644)


def _bind() -> bool:
    systemd.stop([_SOCKET, _SERVICE])
    systemd.reload()
    try:
        systemd.start(_SOCKET)
    except proc.ProgramFailed:
        return False
    return True


def _serves_tls() -> bool:
    return f"/{_SERVICE}" in Path("/proc/self/cgroup").read_text()
