"""`PUT /tls` and `DELETE /tls`: open and close the API's TCP port on this host."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable, Mapping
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

_SOCKET = "gear-tls.socket"
_SERVICE = "gear-tls.service"
_FILES = {"CA": tls.CA, "Certificate": tls.SERVER_CERTIFICATE, "Key": tls.SERVER_KEY}
"""The name of the file for each field of the request."""

_Contents = dict[Path, bytes | None]
"""What files contain. None stands for a file that does not exist."""


def enable(request: Request) -> Response:
    """Install certificates, and open the API's TCP port with mutual TLS.

    If that fails, the earlier certificates and the earlier port are put back.
    """
    fields = known_fields(request.json(), "the request", Listen=str, **dict.fromkeys(_FILES, str))
    pem = {name: fields.get(field, "").encode() for field, name in _FILES.items()}
    _check_certificates(pem)
    listen = _parse_listen(fields["Listen"]) if "Listen" in fields else ""
    wanted: _Contents = {tls.DIRECTORY / name: data for name, data in pem.items()}
    drop_in = _drop_in_path()
    if listen:
        wanted[drop_in] = f"[Socket]\nListenStream=\nListenStream={listen}\n".encode()
    previous = _read(wanted)
    was_active = systemctl.is_active(_SOCKET)
    changes_port = wanted.get(drop_in) != previous.get(drop_in)
    must_bind = changes_port or not was_active
    if must_bind and _is_request_over_tls():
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
    _write({tls.DIRECTORY / name: None for name in _FILES.values()})
    if host_files.has_unit(_SOCKET):
        # The service waits for its jobs when it stops, and this may be one of them.
        options = ["--no-block"] if _is_request_over_tls() else []
        systemctl.run("stop", *options, _SOCKET, _SERVICE)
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
    port = text.removeprefix(":")
    with suppress(Invalid, ValueError):
        if port.isdecimal():
            return str(parse_host(f"any:{port}").port)  # It checks the range.
        host = parse_host(text)
        ip_address(host.name)  # It refuses a host name.
        has_other_parts = host.user or host.scheme or "%" in text
        if host.port and not has_other_parts:
            return str(host)
    raise Invalid(f"cannot listen on {text!r}", "write PORT, IPV4:PORT or [IPV6]:PORT")


def _read(file_paths: Iterable[Path]) -> _Contents:
    return {path: path.read_bytes() if path.exists() else None for path in file_paths}


def _write(contents: _Contents) -> None:
    for path, data in contents.items():
        if data is None:
            path.unlink(missing_ok=True)
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            files.write(path, data, mode=0o600 if path.name == tls.SERVER_KEY else 0o644)


def _bind() -> bool:
    """Start the socket again, with its current settings. Return whether it could listen."""
    systemd.stop([_SOCKET, _SERVICE])
    systemd.reload()
    try:
        systemd.start(_SOCKET)
    except proc.ProgramFailed:
        return False
    return True


def _is_request_over_tls() -> bool:
    """Return whether this process is the one that serves the TCP port."""
    return f"/{_SERVICE}" in Path("/proc/self/cgroup").read_text()
