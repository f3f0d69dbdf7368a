"""Afterburn's environment files in /run/metadata, with the hostname and IP addresses.

Afterburn (formerly coreos-metadata) uses different variable names on each platform. For example,
the private address on EC2 is `COREOS_EC2_IPV4_LOCAL` or `AFTERBURN_AWS_IPV4_LOCAL`. A platform that
is not in `_VARIABLES` gets the names of `custom`.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from services.config.desired import File
from services.config.sources.metadata import Metadata

_VARIABLES = {
    "azure": ("IPV4_DYNAMIC", "IPV4_VIRTUAL"),
    "digitalocean": ("IPV4_PRIVATE_0", "IPV4_PUBLIC_0"),
    "ec2": ("IPV4_LOCAL", "IPV4_PUBLIC"),
    "gce": ("IP_LOCAL_0", "IP_EXTERNAL_0"),
    "openstack": ("IPV4_LOCAL", "IPV4_PUBLIC"),
    "custom": ("PRIVATE_IPV4", "PUBLIC_IPV4"),
}
"""By platform, how the variables for the private and the public address end."""
_ALSO = {"hetzner": ("PRIVATE_IPV4_0", "PUBLIC_IPV4")}
"""Platforms that have these names besides those of `custom`."""
_RENAMED = {"ec2": "aws", "gce": "gcp"}
"""The platforms that have another name in the `AFTERBURN_` variables."""


def load_addresses(root: Path = Path("/")) -> dict[str, str]:
    """Return the IPv4 addresses from the metadata files of this boot."""
    path = root / "run/metadata/coreos"
    lines = path.read_text(errors="replace").splitlines() if path.exists() else []
    assignments = (line.partition("=") for line in lines)
    values = {variable: value for variable, _, value in assignments}
    addresses = {}
    for platform, keys in _VARIABLES.items():
        for name, key in zip(("private_ipv4", "public_ipv4"), keys, strict=True):
            variable = f"COREOS_{platform.upper()}_{key}"
            if variable in values:
                addresses[name] = values[variable]
    return addresses


def files(metadata: Metadata) -> tuple[File, ...]:
    """Return the metadata files of Fedora CoreOS, Flatcar and Container Linux.

    The order matters: coreos-metadata.service waits for the last file.
    """
    platform = metadata.platform if metadata.platform in _VARIABLES else "custom"
    names = {platform: _VARIABLES[platform]}
    if metadata.platform in _ALSO:
        names[metadata.platform] = _ALSO[metadata.platform]
    values = metadata.hostname, *map(metadata.addresses.get, ("private_ipv4", "public_ipv4"))

    def file(name: str, prefix: str, renamed: Mapping[str, str]) -> File:
        lines = (
            f"{prefix}_{renamed.get(provider, provider).upper()}_{key}={value}\n"
            for provider, keys in names.items()
            for key, value in zip(("HOSTNAME", *keys), values, strict=True)
            if value
        )
        return File(f"/run/metadata/{name}", "".join(lines).encode())

    return (
        file("afterburn", "AFTERBURN", _RENAMED),
        file("flatcar", "COREOS", {}),
        file("coreos", "COREOS", {}),
    )
