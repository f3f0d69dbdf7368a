"""What releases up to 359.0.0 shipped in /etc, of which they stored no copy.

The last base that needs this module is 2026-12-26.
"""

from __future__ import annotations

from collections.abc import Mapping

from services.etcmerge import accounts

_PASSWD = """\
root:x:0:0:Administrator:/root:/bin/bash
daemon:x:1:1:System daemons:/:/usr/sbin/nologin
www-data:x:33:33:Web content:/var/www:/usr/sbin/nologin
systemd-network:x:107:107:Network management:/:/usr/sbin/nologin
systemd-resolve:x:108:108:Name resolution:/:/usr/sbin/nologin
systemd-timesync:x:109:109:Time synchronisation:/:/usr/sbin/nologin
messagebus:x:110:110:Message bus:/:/usr/sbin/nologin
sshd:x:111:65534:SSH before login:/run/sshd:/usr/sbin/nologin
etcd:x:114:114:etcd:/var/lib/etcd:/usr/sbin/nologin
core:x:1000:1000:Owner of this machine:/home/core:/bin/bash
nobody:x:65534:65534:Nobody:/:/usr/sbin/nologin
"""
_GROUP = """\
adm:x:4:core
sudo:x:27:core
systemd-journal:x:101:core
docker:x:112:core
wheel:x:113:core
etcd:x:114:
fleet:x:115:core
core:x:1000:
"""
_SUBORDINATE_IDS = "core:100000:65536\n"
_AFTER_351 = ("etcd", "fleet", "wheel")
"""The accounts that only the releases after 351 had."""

# The first ten hexadecimal digits of each CA's SHA-256 fingerprint.
_CA_FINGERPRINTS = """
018e13f077 02bdf96e2a 02ed0eb28c 0376ab1d54 0552e6f83f 08170d1aa3 0a81ec5a92 0c2cd63df7 11437cda7b
125609aa30 1465fa2053 16af57a9f6 1793927a06 179fbc148a 18ce6cfe7b 18f1fc7f20 1ba5b2aa8c 22a2c1f7bd
242b69742f 2530cc8e98 2cabeafe37 2ce1cb0bf9 2e44102ab5 2e7bf16cc2 2ffb7f813b 30d0895a9a 30fbba2c32
31ad6648f8 3417bb06cc 349dfa4058 34d8a73ee2 358df39d76 371a00dc05 3c5f81fea5 3e9099b501 3f034bb570
3f63bb2814 3f99cc474a 40f6af0346 4200f5043a 4348a0e944 43df5774b0 44b545aa8a 45140b3247 46edc36890
49e7a442ac 4b009c1034 4fa3126d8d 4ff460d54b 513b2cecb8 52f0e1c4e5 552f7bdcf1 554153b13d 55903859c8
55926084ec 568d6905a2 574df6931e 578af4ded0 57de0583ef 59769007f7 5a2fc03f0c 5c58468d55 5cc3d78e4e
5d56499be4 62dd0be9b9 657cfe2fa7 69729b8e15 6b32808562 6b9c08e86e 6c61dac3a2 6dc47172e0 70a73f7f37
73c176434f 7431e5f4c3 77b82cd864 7bb647a62a 7d05ebb682 7e37cb8b4c 81a9088ea5 8560f91c36 85666a562e
85a0dd7dd7 88ef81de20 88f438dcf8 8a71de6559 8a866fd1b2 8d25cd9722 8e8221b2e7 8ecde6884f 8faf7d2e2c
8fe4fb0af9 91e2f5788d 945bbc825e 96bcec0626 97552015f5 9a11402519 9a296a5182 9a6ec012e1 9bea11c976
a040929a02 a1339d3328 b085d70b96 b2fae53e14 b4585f22e4 b676f2edda bc4d809b15 bd71fdf6da be4b56cb50
beb00b3083 bef256daf2 bfd88fe110 bfff8fd044 c0a6f4dc63 c32ffd9f46 c3846bf24b c741f70f4b c90f26f0fb
cb3ccbb760 cbb522d7b7 cbb9c44d84 cecddc9050 d43af9b354 d48d3d23ee d947432abd d95d0e8eda dd6936fe21
e0d3226aeb e23d4a036d e35d28419e e3b6a2db2e e59aaa8160 e74fbda55b e778f0f095 e793c9b02f eaa962c4fa
ebc5570c29 ebd41040e4 edf7ebbca2 eec5496b98 efc65cadbb f015ce3cc2 f1c1b50ae5 f356bea244 f3896f88fe
fb8fec7591 fd73dad31c fe76965738 ffe943d793
"""


def account_files(local: Mapping[str, str]) -> dict[str, str]:
    """Return the account files that the `local` ones were derived from."""
    texts = {accounts.SUBUID: _SUBORDINATE_IDS, accounts.SUBGID: _SUBORDINATE_IDS}
    tables = accounts.tables(local)
    for path, text in ((accounts.PASSWD, _PASSWD), (accounts.GROUP, _GROUP)):
        local_ids = {name: account_id for name, _, account_id, *_ in tables[path]}
        texts[path] = ""
        for line in text.splitlines(keepends=True):
            name, _, account_id = line.split(":")[:3]
            # A later account counts as shipped only if the local file has it with the same ID.
            if name not in _AFTER_351 or local_ids.get(name) == account_id:
                texts[path] += line
    return texts


def shipped_ca(fingerprint: str) -> bool:
    """Return whether these releases had the CA with this SHA-256 fingerprint."""
    return fingerprint[:10] in _CA_FINGERPRINTS.split()
