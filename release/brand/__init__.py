"""A vendor's own brand: made from nothing, resolved, and proven to be free of the base.

built       whether the build makes all that a brand asks for
names       what keeps its name in every brand
new         `os/brands/NAME/` with everything a vendor changes
secureboot  its pair of keys for Secure Boot
packages    the brand's own packages, resolved on top of the image's
traces      what is left of another brand in what is published
unpack      what files have packed, for that
"""

from release.brand.built import disagreements
from release.brand.names import machinery, without_machinery
from release.brand.new import BrandExistsError, create, create_at
from release.brand.packages import lock_packages
from release.brand.secureboot import take_own_key
from release.brand.traces import Findings, Trace, find_traces
from release.brand.unpack import Unpacker, Unread

__all__ = [
    "BrandExistsError",
    "Findings",
    "Trace",
    "Unpacker",
    "Unread",
    "create",
    "create_at",
    "disagreements",
    "find_traces",
    "lock_packages",
    "machinery",
    "take_own_key",
    "without_machinery",
]
