"""A Git server for scenarios: Git's smart HTTP protocol, read-only, with an optional password.

It needs only Python and `git`, so it also runs inside a lab system:

    python3 git_server.py DIRECTORY PORT [USER:PASSWORD]

serves each repository DIRECTORY/NAME as http://HOST:PORT/NAME, on all of that system's addresses.
`start` and `commit` set it up there.
"""

import base64
import gzip
import shlex
import subprocess
import sys
from collections.abc import Callable, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

PORT = 8418
DIRECTORY = "/var/lib/git"
_SERVICE = "git-upload-pack"


class GitServer(ThreadingHTTPServer):
    """Serves the repositories in `directory`. `login` is `USER:PASSWORD`, or empty for anyone."""

    daemon_threads = True

    def __init__(self, directory: Path, address: tuple[str, int], login: str = "") -> None:
        self.directory = directory
        self.authorization = f"Basic {base64.b64encode(login.encode()).decode()}" if login else None
        super().__init__(address, _Handler)


class _Handler(BaseHTTPRequestHandler):
    server: GitServer

    def do_GET(self) -> None:
        if repository := self._repository(f"/info/refs?service={_SERVICE}"):
            line = f"# service={_SERVICE}\n"
            heading = f"{len(line) + 4:04x}{line}0000".encode()
            self._answer("advertisement", heading + _upload_pack(repository, "--advertise-refs"))

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.headers.get("Content-Encoding") == "gzip":
            body = gzip.decompress(body)
        if repository := self._repository(f"/{_SERVICE}"):
            self._answer("result", _upload_pack(repository, request=body))

    def _repository(self, suffix: str) -> Path | None:
        """Return the repository of the request, or answer with an error."""
        known = {f"/{path.name}{suffix}": path for path in self.server.directory.iterdir()}
        if self.server.authorization not in (None, self.headers.get("Authorization")):
            self.send_response(401)
            self.send_header("WWW-Authenticate", 'Basic realm="git"')
            self.end_headers()
            return None
        if self.path not in known:
            self.send_error(404)
        return known.get(self.path)

    def _answer(self, kind: str, body: bytes) -> None:
        self.send_response(200)
        self.send_header("Content-Type", f"application/x-{_SERVICE}-{kind}")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        """Suppress the access log."""


def _upload_pack(repository: Path, *options: str, request: bytes = b"") -> bytes:
    argv = ["git", "upload-pack", "--stateless-rpc", *options, str(repository)]
    return subprocess.run(argv, input=request, stdout=subprocess.PIPE, check=False).stdout


def commit_script(repository: str, files: Mapping[str, str]) -> str:
    """Return a shell script that commits files to the branch main of a new or old repository."""
    lines = [f"git init -q -b main {shlex.quote(repository)}", f"cd {shlex.quote(repository)}"]
    for name, text in files.items():
        lines.append(f"mkdir -p {shlex.quote(str(Path(name).parent))}")
        lines.append(f"printf %s {shlex.quote(text)} >{shlex.quote(name)}")
    identity = "-c user.name=test -c user.email=test@example.org"
    lines += ["git add -A", f"git {identity} commit -q --allow-empty -m Change"]
    return f"({' && '.join(lines)})"


def start(run: Callable[..., object], login: str = "") -> None:
    """Start the server on `PORT` of a lab system. `run` is `System.run`."""
    run(
        f"mkdir -p {DIRECTORY} && cat >{DIRECTORY}.py && systemd-run -q --unit git-server"
        f" python3 {DIRECTORY}.py {DIRECTORY} {PORT} {shlex.quote(login)}"
        f" && curl -s -o /dev/null --retry 30 --retry-delay 1 --retry-connrefused localhost:{PORT}",
        stdin=Path(__file__).read_bytes(),
    )


def commit(run: Callable[..., object], name: str, files: Mapping[str, str]) -> None:
    """Commit files to the repository that a lab system serves as http://HOST:PORT/`name`."""
    run(commit_script(f"{DIRECTORY}/{name}", files))


if __name__ == "__main__":
    GitServer(Path(sys.argv[1]), ("", int(sys.argv[2])), "".join(sys.argv[3:])).serve_forever()
