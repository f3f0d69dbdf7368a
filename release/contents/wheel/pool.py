"""A private protobuf descriptor pool for the installed package.

protobuf's default pool accepts each message name only once. Our messages have the same names as
upstream etcd's, so with the default pool a program could not import both.
"""

from __future__ import annotations

from google.protobuf.descriptor_pool import DescriptorPool

_POOL = DescriptorPool()


def Default() -> DescriptorPool:  # Generated modules call it by this name.
    """Return the private pool."""
    return _POOL
