"""A brand: the name, texts, URLs and keys that turn the image into a vendor's product.

A brand is a directory with a `brand.toml`. No code or other data refers to a particular brand, so
adding a brand only takes adding a directory. The *base* is the distribution before a brand's
additions and removals. A *line* is a channel that a brand defines besides alpha, beta and stable,
such as one with long-term support.

The parts, from top to bottom:

    parser       reads and validates brand.toml
    image_files  the files of an image that carry the brand
    model        the settings
"""

from tools.brand.model import (
    DEFAULT_BRAND,
    DEFAULT_SLOT_MIB,
    Brand,
    BrandError,
    CarriedImage,
    Keys,
    Line,
    ScanRules,
    Security,
    Urls,
)
from tools.brand.parser import load_brand, load_for_image, read_brand, read_lines, removed_packages

__all__ = [
    "DEFAULT_BRAND",
    "DEFAULT_SLOT_MIB",
    "Brand",
    "BrandError",
    "CarriedImage",
    "Keys",
    "Line",
    "ScanRules",
    "Security",
    "Urls",
    "load_brand",
    "load_for_image",
    "read_brand",
    "read_lines",
    "removed_packages",
]
