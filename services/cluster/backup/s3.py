"""Requests to an S3 object store, signed with AWS Signature Version 4. No I/O."""

from __future__ import annotations

import hashlib
import hmac
import re
import time
from collections.abc import Mapping
from urllib.parse import quote, urlsplit

from services.lib.text.controls import printable

KEY_ID = "AWS_ACCESS_KEY_ID"
SECRET = "AWS_SECRET_ACCESS_KEY"
REGION = "AWS_REGION"
ENDPOINT = "AWS_ENDPOINT_URL"
_DEFAULT_REGION = "us-east-1"
_HINTS = {
    "AccessDenied": "allow the key to put, get and delete objects there",
    "AuthorizationHeaderMalformed": f"set {REGION} to the bucket's region",
    "InvalidAccessKeyId": f"check {KEY_ID}, and {ENDPOINT} for a service other than Amazon's",
    "NoSuchBucket": "create the bucket",
    "PermanentRedirect": f"set {REGION} to the bucket's region",
    "RequestTimeTooSkewed": "set the member's clock",
    "SignatureDoesNotMatch": f"check {SECRET}",
}


def url(destination: str, name: str, variables: Mapping[str, str]) -> str:
    """Return the URL of an object below `s3://BUCKET/PREFIX`."""
    bucket, _, prefix = destination.removeprefix("s3://").partition("/")
    key = quote(f"{prefix.strip('/')}/{name}".lstrip("/"))
    if server := variables.get(ENDPOINT):
        return f"{server.rstrip('/')}/{bucket}/{key}"
    host = f"s3.{variables.get(REGION, _DEFAULT_REGION)}.amazonaws.com"
    # Amazon's certificate does not cover a bucket with a dot as a subdomain.
    return f"https://{host}/{bucket}/{key}" if "." in bucket else f"https://{bucket}.{host}/{key}"


def explain(body: bytes) -> tuple[str, str]:
    """Return the code in an error response and a hint for it. Each may be "".

    The rest of the response is not used here, because it may quote the access key's ID.
    """
    found = re.search(rb"<Code>([\w.]{1,64})</Code>", body)
    code = found[1].decode() if found else ""
    return code, _HINTS.get(code, "")


def message(body: bytes, variables: Mapping[str, str]) -> str:
    """Return the message of an error response as one line, without the access key's ID."""
    found = re.search(rb"<Message>([^<]+)", body)
    text = found[1].decode(errors="replace").replace(variables[KEY_ID], "***") if found else ""
    return printable(" ".join(text.split())[:300])


def headers(
    method: str, url: str, sha256: str, variables: Mapping[str, str], now: float, md5: str = ""
) -> dict[str, str]:
    """Return the headers for a request without a query, whose body has the digest `sha256`.

    `md5` is the body's MD5 in base64. A bucket with Object Lock refuses an upload without it.
    """
    place = urlsplit(url)
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(now))
    checksum = {"content-md5": md5} if md5 else {}
    # The signature requires the headers in alphabetical order.
    signed = checksum | {"host": place.netloc, "x-amz-content-sha256": sha256, "x-amz-date": stamp}
    names = ";".join(signed)
    lines = "".join(f"{name}:{text}\n" for name, text in signed.items())
    canonical = "\n".join((method, place.path, "", lines, names, sha256))
    scope = (stamp[:8], variables.get(REGION, _DEFAULT_REGION), "s3", "aws4_request")
    digest = hashlib.sha256(canonical.encode()).hexdigest()
    string_to_sign = "\n".join(("AWS4-HMAC-SHA256", stamp, "/".join(scope), digest))
    # Each HMAC is the key of the next. Those of the scope derive the signing key from the secret.
    signature = f"AWS4{variables[SECRET]}".encode()
    for part in (*scope, string_to_sign):
        signature = hmac.digest(signature, part.encode(), "sha256")
    credential = "/".join((variables[KEY_ID], *scope))
    return {
        **checksum,
        "x-amz-content-sha256": sha256,
        "x-amz-date": stamp,
        "Authorization": f"AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names},"
        f" Signature={signature.hex()}",
    }
