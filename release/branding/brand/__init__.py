"""Rebranding: create a vendor's brand, lock its packages, and scan its images for the base's name.

The parts, from top to bottom:

    new                 creates `os/brands/NAME/` from templates
    consistency         checks that the brand's files match its brand.toml
    traces              scans an image and its artifacts for leftovers of another brand
    secureboot_service  moves a brand's Secure Boot key to a key service, which also signs the new
                        certificate
    secureboot          generates the brand's Secure Boot key pair
    packages            writes the locks of the brand's extra Debian packages
    migration           moves the settings of an earlier brand from BUILD to brand.toml
    trial               installs them twice, and records their accounts
    resolution          resolves them on top of the base image
    wheels              turns the brand's Python libraries into such packages
    firmware            finds the packages that have the firmware of the brand's drivers
    hold_check          checks locks against the holds
    holds               the packages that keep their locked versions for a while
    names               lists the internal names that every brand keeps, which the scan allows
    unpack              extracts archives and compressed files for the scan
"""

from release.branding.brand.consistency import find_inconsistencies
from release.branding.brand.names import allow_internal_names, internal_names
from release.branding.brand.new import BrandCreationError, create
from release.branding.brand.packages import lock_packages
from release.branding.brand.secureboot import replace_test_key
from release.branding.brand.traces import ScanResult, find_traces

__all__ = [
    "BrandCreationError",
    "ScanResult",
    "allow_internal_names",
    "create",
    "find_inconsistencies",
    "find_traces",
    "internal_names",
    "lock_packages",
    "replace_test_key",
]
