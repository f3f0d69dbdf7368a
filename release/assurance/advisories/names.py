"""The names of the published files. The web pages add a copy of each at a URL that stays."""

import re

from services.lib.release.version import Version
from services.lib.trust.layout import ADVISORIES

ATOM = "feed.atom"
CSAF_FEED = "csaf-feed-tlp-white.json"
CSAF_PROVIDER = "provider-metadata.json"
OPENVEX_SUFFIX = ".openvex.json"


def document_id(brand: str, version: Version | str, flavor: str) -> str:
    """Return the ID of the documents about one flavor of a release."""
    return f"{brand}-{version}-{flavor}"


def openvex(identifier: str) -> str:
    """Return the name of an OpenVEX document."""
    return identifier + OPENVEX_SUFFIX


def csaf(identifier: str) -> str:
    """Return the name that CSAF 2.0, section 5.1, prescribes for a document."""
    return re.sub(r"[^+\-a-z0-9]+", "_", identifier.lower()) + ".json"


def fixed_path(channel: str, name: str) -> str:
    """Return the path of a file's current copy, relative to the repository."""
    return f"{ADVISORIES}/{channel}/{name}"


def fixed_url(repository: str, channel: str, name: str) -> str:
    """Return the URL of a file's current copy."""
    return f"{repository.rstrip('/')}/{fixed_path(channel, name)}"
