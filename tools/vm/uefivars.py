"""Read and extend OVMF's UEFI variable store, mainly to enrol Secure Boot keys before boot.

OVMF keeps its variables in a flash image: a firmware volume (UEFI PI specification, vol. 3) that
holds an authenticated variable store (edk2's VariableFormat.h). After `PK`, `KEK` and `db` are
appended to an empty store, the machine powers on in Secure Boot user mode and boots only signed
binaries.

virt-firmware implements the same format, but is not used. It is licensed GPL-2.0-only, which is
incompatible with this project's Apache-2.0. Its store class also sorts variables by name when it
writes them, whereas this module keeps OVMF's order, and it exits the process on an invalid or full
store.
"""

import struct
import uuid
from collections.abc import Iterator
from dataclasses import dataclass

from tools.vm.errors import VmError

GLOBAL = uuid.UUID("8be4df61-93ca-11d2-aa0d-00e098032b8c")
_DATABASE = uuid.UUID("d719b2cb-3d3a-4596-a3bc-dad00e67656f")
_ENABLE = uuid.UUID("f0a30bc7-af08-4556-99c4-001009c93a44")
_X509 = uuid.UUID("a5c059a1-94e4-4aa7-87b5-ab155c2bf072")
_STORE = uuid.UUID("aaf32c78-947b-439a-a180-2e144ec37792")
_OWNER = uuid.UUID("6b1d4e0c-2f0a-5d0e-9c3b-7a5f1c2e8d4b")

# The headers of the firmware volume, of the store in it, and of each variable's record. The store
# follows the volume's header, so the length field of that header is the store's offset.
_VOLUME = struct.Struct("<16x16xQ4sIHHHBB")
_STORE_HEADER = struct.Struct("<16sIBBHI")
_VARIABLE = struct.Struct("<HBBIQ16sIII16s")

# A record's start marker and its state while it is valid; then a usable store's format and state.
_START = 0x55AA
_ADDED = 0x3F
_FORMATTED = 0x5A
_HEALTHY = 0xFE
NV_BS = 0x01 | 0x02  # non-volatile, boot services
_RUN_TIME = 0x04
_TIME_BASED_WRITES = 0x20
_TIME_AUTHENTICATED = NV_BS | _RUN_TIME | _TIME_BASED_WRITES
_LIST_HEADER_BYTES = 28


@dataclass(frozen=True, slots=True)
class Variable:
    """A UEFI variable. `name` excludes the terminating NUL."""

    vendor: uuid.UUID
    name: str
    attributes: int
    data: bytes

    def encode(self) -> bytes:
        """Return the variable's record in the store, padded to a multiple of four bytes."""
        name = self.name.encode("utf-16-le") + b"\0\0"
        header = _VARIABLE.pack(
            _START,
            _ADDED,
            0,  # reserved
            self.attributes,
            0,  # monotonic count
            _timestamp(self.attributes),
            0,  # index of the public key
            len(name),
            len(self.data),
            self.vendor.bytes_le,
        )
        record = header + name + self.data
        return record + b"\xff" * (-len(record) % 4)


def enrol_keys(flash: bytes, certificate: bytes, *others: bytes) -> bytes:
    """Return the flash image with `certificate` (X.509, DER) enrolled as PK, KEK and db.

    `others` are further certificates for db.

    Raises:
        VmError: the image is not an authenticated variable store, or is full.
    """
    signers = _signature_list(certificate)
    database = signers + b"".join(map(_signature_list, others))
    return add_variables(
        flash,
        Variable(_DATABASE, "db", _TIME_AUTHENTICATED, database),
        Variable(GLOBAL, "KEK", _TIME_AUTHENTICATED, signers),
        Variable(GLOBAL, "PK", _TIME_AUTHENTICATED, signers),
        Variable(_ENABLE, "SecureBootEnable", NV_BS, b"\x01"),
    )


def add_variables(flash: bytes, *new: Variable) -> bytes:
    """Return the flash image with new variables appended.

    Raises:
        VmError: the image is not an authenticated variable store, or is full.
    """
    records = b"".join(variable.encode() for variable in new)
    start, end = _free(flash)
    if start + len(records) > end:
        raise VmError("the firmware's variable file is full")
    return flash[:start] + records + flash[start + len(records) :]


def variables(flash: bytes) -> tuple[Variable, ...]:
    """Return the variables of a flash image in stored order, except deleted ones.

    Raises:
        VmError: the image is not an authenticated variable store.
    """
    return tuple(variable for _, variable in _walk(flash) if variable is not None)


def _free(flash: bytes) -> tuple[int, int]:
    """Return the start and end offsets of the store's free space."""
    begin, end = _bounds(flash)
    return max((after for after, _ in _walk(flash)), default=begin), end


def _walk(flash: bytes) -> Iterator[tuple[int, Variable | None]]:
    """Yield the offset after each record, and the record's variable or None if it is deleted."""
    at, end = _bounds(flash)
    while at + _VARIABLE.size <= end:
        fields = _VARIABLE.unpack_from(flash, at)
        marker, state, _, attributes, _, _, _, name_size, data_size, vendor = fields
        if marker != _START:
            return
        name_at = at + _VARIABLE.size
        data_at = name_at + name_size
        after = data_at + data_size
        if after > end:
            raise VmError("the firmware's variable file is damaged")
        variable = Variable(
            uuid.UUID(bytes_le=vendor),
            flash[name_at:data_at].decode("utf-16-le", "replace").rstrip("\0"),
            attributes,
            flash[data_at:after],
        )
        padding = -after % 4
        at = after + padding
        yield at, variable if state == _ADDED else None


def _bounds(flash: bytes) -> tuple[int, int]:
    """Return the offsets of the first variable and of the end of the store."""
    try:
        _, signature, _, store_at, _, _, _, _ = _VOLUME.unpack_from(flash)
        guid, store_size, store_format, state, _, _ = _STORE_HEADER.unpack_from(flash, store_at)
    except struct.error as error:
        raise VmError("the firmware's variable file is too short") from error
    is_store = signature == b"_FVH" and guid == _STORE.bytes_le
    is_usable = store_format == _FORMATTED and state == _HEALTHY
    if not is_store or not is_usable or store_at + store_size > len(flash):
        raise VmError("the firmware's variable file holds no authenticated variables")
    return store_at + _STORE_HEADER.size, store_at + store_size


def _signature_list(certificate: bytes) -> bytes:
    """Encode an EFI_SIGNATURE_LIST with one X.509 certificate."""
    entry = _OWNER.bytes_le + certificate
    sizes = struct.pack("<III", _LIST_HEADER_BYTES + len(entry), 0, len(entry))
    return _X509.bytes_le + sizes + entry


def _timestamp(attributes: int) -> bytes:
    """Encode the EFI_TIME of a variable. A fixed past date lets later writes replace it."""
    if not attributes & _TIME_BASED_WRITES:
        return bytes(16)
    return struct.pack("<HBBBBBxIhBx", 2020, 1, 1, 0, 0, 0, 0, 0, 0)
