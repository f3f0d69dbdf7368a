"""Real servers for tests: SeaweedFS for S3, and Azurite for Azure. Neither can call out."""

import base64
import email.utils
import hmac
import json
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from services.lib.http.client import Client
from services.lib.http.errors import HttpError, StatusError
from tests.harness import conda, isolated
from tools.buildsystem import npm

_SEAWEEDFS = "seaweedfs-4.18-hfc2019e_0"
_SHA256 = "9267bfd6eaa3b3c0fd8278f28cca98b8f63c8593b1ab02b309aad26043445288"
_KEY = "dummy"
_SECRET = "dummy-secret"
_START_TIMEOUT_S = 180
_CLIENT = Client(proxies={})


@dataclass(frozen=True, slots=True)
class BucketServer:
    """A running server with one bucket.

    Attributes:
        url: the location of a repository in it.
        public_url: where anyone may read that repository.
        env: the endpoint and the dummy credentials, for the environment of a command.
    """

    url: str
    public_url: str
    env: Mapping[str, str]


@contextmanager
def s3_server(directory: Path) -> Iterator[BucketServer]:
    """Run SeaweedFS with its files in `directory`. It is downloaded on first use.

    If the directory is that of an earlier run, the bucket still has its objects.
    """
    (data := directory / "s3-data").mkdir(parents=True, exist_ok=True)
    publisher = {"accessKey": _KEY, "secretKey": _SECRET}
    identities = [
        {"name": "publisher", "credentials": [publisher], "actions": ["Admin"]},
        {"name": "anonymous", "actions": ["Read"]},
    ]
    (data / "s3.json").write_text(json.dumps({"identities": identities}))
    argv: list[str | Path] = [conda.program("weed", _SEAWEEDFS, _SHA256), "server", "-dir=."]
    argv += ["-ip=127.0.0.1", "-master.telemetry=false", "-master.peers=none", "-volume.max=100"]
    argv += ["-volume.minFreeSpace=0", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]
    argv += ["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]
    with isolated.server(argv, 8333, {"HOME": str(data)}, data / "log") as port:
        endpoint = f"http://127.0.0.1:{port}"

        def send(method: str, path: str) -> None:
            request = AWSRequest(method, f"{endpoint}/{path}", data=b"")
            S3SigV4Auth(Credentials(_KEY, _SECRET), "s3", "us-east-1").add_auth(request)
            headers = dict(request.headers.items())
            _CLIENT.read(f"{endpoint}/{path}", 1 << 20, method=method, headers=headers, body=b"")

        def create() -> None:
            with suppress(StatusError):  # The bucket may be there from an earlier run.
                send("PUT", "releases")
            send("GET", "releases?list-type=2&max-keys=1")

        _once_ready(create, data / "log")
        env = {"AWS_ACCESS_KEY_ID": _KEY, "AWS_SECRET_ACCESS_KEY": _SECRET}
        env |= {"AWS_ENDPOINT_URL_S3": endpoint, "AWS_REGION": "us-east-1"}
        yield BucketServer("s3://releases/os", f"{endpoint}/releases/os", env)


@contextmanager
def azure_server(directory: Path) -> Iterator[BucketServer]:
    """Run Azurite with its files in `directory`. It is installed there from npm."""
    (data := directory / "azure-data").mkdir(parents=True)
    npm.npm_packages(Path(__file__).with_name("azurite"), data)
    key = base64.b64encode(_SECRET.encode()).decode()
    argv: list[str | Path] = [npm.node_program(), "node_modules/azurite/dist/src/blob/main.js"]
    argv += ["--disableTelemetry", "--skipApiVersionCheck", "--silent", "--location", "blobs"]
    with isolated.server(argv, 10000, {"AZURITE_ACCOUNTS": f"{_KEY}:{key}"}, data / "log") as port:
        endpoint = f"http://127.0.0.1:{port}/{_KEY}"

        def create() -> None:
            headers = {
                "x-ms-blob-public-access": "blob",
                "x-ms-date": email.utils.formatdate(usegmt=True),
                "x-ms-version": "2023-11-03",
            }
            lines = ["PUT", *[""] * 11, *(f"{name}:{value}" for name, value in headers.items())]
            signed = "\n".join([*lines, f"/{_KEY}/{_KEY}/releases", "restype:container"])
            signature = base64.b64encode(hmac.digest(_SECRET.encode(), signed.encode(), "sha256"))
            headers["Authorization"] = f"SharedKey {_KEY}:{signature.decode()}"
            url = f"{endpoint}/releases?restype=container"
            _CLIENT.read(url, 1 << 20, method="PUT", headers=headers, body=b"")

        _once_ready(create, data / "log")
        env = {"AZURE_STORAGE_ACCOUNT_NAME": _KEY, "AZURE_STORAGE_ACCOUNT_KEY": key}
        env |= {"AZURE_STORAGE_ENDPOINT": endpoint}
        yield BucketServer("az://releases/os", f"{endpoint}/releases/os", env)


def _once_ready(request: Callable[[], None], log: Path) -> None:
    deadline = time.monotonic() + _START_TIMEOUT_S
    while True:
        try:
            request()
            return
        except HttpError as error:
            if time.monotonic() > deadline:
                output = log.read_text(errors="replace")[-2000:]
                raise TimeoutError(f"the server does not start:\n{output}") from error
        time.sleep(0.3)
