"""Mock of Amazon EC2's IMDSv2 (AWS documentation, "Work with instance metadata").

Session tokens are issued only by PUT to `/latest/api/token`, with a TTL of 1 to 21600 seconds. The
status is 400 for an invalid TTL, 401 for a request without a valid token, and 404 for an unknown
path.
"""

from __future__ import annotations

from tests.harness.mocks.clouds.instance import Instance
from tests.harness.mocks.clouds.service import NOT_FOUND, MockRequest, MockResponse

_TOKEN = "AQAEAHg5Lw-token-of-this-trial=="
_LIFETIME = "x-aws-ec2-metadata-token-ttl-seconds"
_PUBLIC_KEYS = "/latest/meta-data/public-keys/"


def handle(instance: Instance, request: MockRequest) -> MockResponse:
    """Handle a request to the metadata service."""
    if request.path == "/latest/api/token":
        return _token(request)
    if request.method != "GET":
        return MockResponse(status=405)
    if request.headers.get("x-aws-ec2-metadata-token") != _TOKEN:
        return MockResponse(b"Unauthorized\n", 401)
    body = _documents(instance).get(request.path)
    return NOT_FOUND if not body else MockResponse(body)


def _token(request: MockRequest) -> MockResponse:
    if request.method != "PUT":
        return MockResponse(status=405)
    lifetime = request.headers.get(_LIFETIME, "")
    if not lifetime.isdecimal() or not 1 <= int(lifetime) <= 21600:
        return MockResponse(b"Bad Request\n", 400)
    if "x-forwarded-for" in request.headers:
        return MockResponse(b"Forbidden\n", 403)
    return MockResponse(_TOKEN.encode(), headers={_LIFETIME: lifetime})


def _documents(instance: Instance) -> dict[str, bytes]:
    keys = dict(enumerate(instance.keys))
    return {
        "/latest/user-data": instance.user_data,
        "/latest/meta-data/hostname": instance.hostname.encode(),
        "/latest/meta-data/instance-id": b"i-0123456789abcdef0",
        "/latest/meta-data/local-ipv4": instance.private_ipv4.encode(),
        "/latest/meta-data/public-ipv4": instance.public_ipv4.encode(),
        "/latest/meta-data/ipv6": instance.public_ipv6.encode(),
        _PUBLIC_KEYS: "\n".join(f"{index}=key-{index}" for index in keys).encode(),
        **{
            f"{_PUBLIC_KEYS}{index}/openssh-key": f"{key}\n".encode() for index, key in keys.items()
        },
    }
