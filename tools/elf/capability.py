"""The codec of the security.capability xattr (struct vfs_cap_data in linux/capability.h).

The attribute is a list of little-endian 32-bit words. The first word, `magic`, has the revision in
its top byte, and the "effective" flag in its lowest bit. A permitted and an inheritable word follow
for the capabilities 0 to 31 and, from revision 2 on, another such pair for 32 to 63.
"""

from __future__ import annotations

import re
import struct

from tools.elf.errors import ElfError

NAMES = (
    "chown dac_override dac_read_search fowner fsetid kill setgid setuid setpcap "
    "linux_immutable net_bind_service net_broadcast net_admin net_raw ipc_lock ipc_owner "
    "sys_module sys_rawio sys_chroot sys_ptrace sys_pacct sys_admin sys_boot sys_nice "
    "sys_resource sys_time sys_tty_config mknod lease audit_write audit_control setfcap "
    "mac_override mac_admin syslog wake_alarm block_suspend audit_read perfmon bpf "
    "checkpoint_restore"
).split()
"""Capability names by bit number, without the `cap_` prefix."""

_REVISION_MASK = 0xFF000000
_REVISION_2 = 0x02000000
_EFFECTIVE = 1
_PAIRS_BY_REVISION = {0x01000000: 1, _REVISION_2: 2, 0x03000000: 2}
_MAGIC_BYTES = 4
_PAIR_BYTES = 8


def capability_text(raw: bytes) -> str:
    """Return the capabilities in the syntax of setcap(8), for example `cap_net_raw=ep`.

    Raises:
        ElfError: the attribute is truncated or has an unknown revision.
    """
    if len(raw) < _MAGIC_BYTES:
        raise ElfError(f"security.capability is too short: {len(raw)} bytes")
    (magic,) = struct.unpack_from("<I", raw)
    pair_count = _PAIRS_BY_REVISION.get(magic & _REVISION_MASK)
    if pair_count is None or len(raw) < _MAGIC_BYTES + _PAIR_BYTES * pair_count:
        raise ElfError(f"security.capability has an unknown format: {magic:#010x}")
    permitted = 0
    inheritable = 0
    for index in range(pair_count):
        offset = _MAGIC_BYTES + _PAIR_BYTES * index
        permitted_word, inheritable_word = struct.unpack_from("<II", raw, offset)
        permitted |= permitted_word << (32 * index)
        inheritable |= inheritable_word << (32 * index)
    sets = "e" if magic & _EFFECTIVE else ""
    sets += "p" if permitted else ""
    sets += "i" if inheritable else ""
    return f"{','.join(_names(permitted | inheritable))}={sets}"


def encode_capabilities(text: str) -> bytes:
    """Return the attribute for capabilities in the syntax of setcap(8).

    A clause such as `cap_net_raw,cap_chown=p+e` has names, and then actions on the sets `e`, `i`
    and `p`. `+` adds the capabilities to the sets that follow it, and `-` removes them from those
    sets. `=` removes them from all three sets first, and then acts like `+`.

    Raises:
        ElfError: the text names an unknown capability.
    """
    sets = dict.fromkeys("eip", 0)
    for clause in text.lower().split():
        names, *actions = re.split(r"(?=[=+-])", clause)
        bits = _bits(names)
        for action in actions:
            _apply(action, bits, sets)
    magic = _REVISION_2 | (_EFFECTIVE if sets["e"] else 0)
    low_pair = (sets["p"] & 0xFFFFFFFF, sets["i"] & 0xFFFFFFFF)
    high_pair = (sets["p"] >> 32, sets["i"] >> 32)
    return struct.pack("<5I", magic, *low_pair, *high_pair)


def _apply(action: str, bits: int, sets: dict[str, int]) -> None:
    """Carry out an action such as `+ep` for the capabilities in `bits`."""
    operator = action[0]
    flags = action[1:]
    for flag in sets:
        if operator == "=":
            sets[flag] &= ~bits
        if flag not in flags:
            continue
        if operator == "-":
            sets[flag] &= ~bits
        else:
            sets[flag] |= bits


def _bits(names: str) -> int:
    """Return the bit mask of comma-separated names. As in setcap(8), no name means all."""
    if names in ("", "all"):
        return (1 << len(NAMES)) - 1
    wanted = {name.removeprefix("cap_") for name in names.split(",")}
    if unknown := sorted(wanted - set(NAMES)):
        raise ElfError(f"there is no capability cap_{unknown[0]}")
    return sum(1 << NAMES.index(name) for name in wanted)


def _names(bits: int) -> list[str]:
    """Return the names in a bit mask. A bit that `NAMES` lacks is named by its number: `cap_63`."""
    count = bits.bit_length()
    known = [*NAMES, *(str(bit) for bit in range(len(NAMES), 64))]
    return [f"cap_{known[bit]}" for bit in range(count) if bits >> bit & 1]
