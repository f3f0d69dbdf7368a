"""Install a relocatable CPython from locked Debian packages.

    python3 build-support/cpython.py STORE 3rdparty/debian/bullseye.lock cpython39

This unpacks the named package set of the lock below STORE, unless it is already there, and prints
the interpreter's path.

The script runs before anything else is installed, so it supports CPython 3.6 and later and uses
only the standard library.
"""

import fcntl
import glob
import hashlib
import json
import os
import re
import shutil
import struct
import subprocess
import sys
import zipfile

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))  # `python3 -I` leaves it out

import debian_downloads
from debian_downloads import INSTALL_HINT, BootstrapError, log, read_text

LAYOUT_VERSION = 1
"""Increment this whenever the same packages are unpacked into a different tree."""

LIBRARIES = "lib/x86_64-linux-gnu"
BUNDLE = "share/ca-certificates.crt"
"""A CA bundle for hosts that have none. build-support/setup.sh looks for it."""
LIBC = "libc6"
"""Unpacked separately, because the host's C library is used if it is new enough."""
PAGE = 4096
PT_LOAD = 1
PT_DYNAMIC = 2
PT_INTERP = 3
PT_NOTE = 4
PF_R = 4
DT_NULL, DT_STRTAB, DT_RPATH = 0, 5, 15
"""Constants from elf(5)."""

_NEEDED_PATHS = re.compile(
    r"(bin/python3\.\d+$|include/|lib/|share/(python-wheels|ca-certificates)/)"
)
"""The files to unpack, by their paths below /usr."""
_WHEELS = "sys.base_prefix + '/share/python-wheels"
"""The Python expression that `build_tree` writes into ensurepip for the directory of wheels.

It lacks the closing quote, so that it can also replace the start of a longer string literal, such
as `'/usr/share/python-wheels/*.whl'`.
"""
_PIP_CERTIFI = "pip/_vendor/certifi/core.py"
_OWN_BUNDLE = f"""
import os, sys
if not os.path.exists(DEBIAN_CA_CERTS_PATH):
    DEBIAN_CA_CERTS_PATH = sys.base_prefix + "/{BUNDLE}"
""".encode()
_PROBE = "import ctypes, ensurepip, hashlib, lzma, sqlite3, ssl, termios, uuid, venv, zlib"


def main(store, lock, name):
    """Install the package set `name` if necessary, and return the interpreter's path."""
    packages = debian_downloads.locked_packages(lock, name)
    # The interpreter has the name of its package, such as python3.9.
    interpreter_name = next(p["name"] for p in packages if re.match(r"python3\.\d+$", p["name"]))
    identity = json.dumps([LAYOUT_VERSION, sorted(package["sha256"] for package in packages)])
    digest = hashlib.sha256(identity.encode()).hexdigest()[:16]
    tree = os.path.join(store, "cpython", f"{interpreter_name}-{digest}")
    python = os.path.join(tree, "usr/bin", interpreter_name)
    os.makedirs(tree, exist_ok=True)
    with open(tree + ".lock", "w") as mutex:
        fcntl.flock(mutex, fcntl.LOCK_EX)
        # The marker is written last, so an interrupted installation starts again.
        if not (os.path.exists(tree + ".ok") and works(python)):
            debs = debian_downloads.fetch(
                packages, store, "CPython " + interpreter_name[len("python") :]
            )
            shutil.rmtree(tree)
            build_tree(tree, python, debs)
            with open(tree + ".ok", "w"):
                pass
        for wheel in glob.glob(glob.escape(tree) + "/usr/share/python-wheels/pip-*.whl"):
            give_pip_a_bundle(wheel)
    return python


def build_tree(tree, python, debs):
    """Unpack the packages and patch the interpreter so that the tree is relocatable."""
    usr = os.path.join(tree, "usr")
    libc = os.path.join(tree, "libc")
    for name, deb in sorted(debs.items()):
        if name != LIBC:
            unpack(deb, usr)
    with open(os.path.join(usr, BUNDLE), "wb") as bundle:
        for path in sorted(glob.glob(glob.escape(usr) + "/share/ca-certificates/*/*.crt")):
            with open(path, "rb") as file:
                bundle.write(file.read())
    # Debian's ensurepip looks for pip's wheel in /usr/share/python-wheels, which it names through
    # sysconfig or as a literal. Point both forms into the tree.
    for path in glob.glob(glob.escape(usr) + "/lib/python3.*/ensurepip/__init__.py"):
        text = read_text(path).replace("sysconfig.get_config_var('WHEEL_PKG_DIR')", _WHEELS + "'")
        _write(path, text.replace("'/usr/share/python-wheels", _WHEELS).encode())
    with open(python, "rb") as file:
        program = file.read()
    _write(python, relinked(program, "$ORIGIN/../" + LIBRARIES))
    if not works(python):
        # The host's C library may be too old. Try again with Debian's, and with its loader.
        unpack(debs[LIBC], libc)
        own = f"{libc}/{LIBRARIES}"
        loader = own + "/ld-linux-x86-64.so.2"
        _write(python, relinked(program, f"$ORIGIN/../{LIBRARIES}:{own}", loader))
        if not works(python):
            raise BootstrapError(f"{python} does not run on this machine", INSTALL_HINT)
    # ./strake runs with -B, so without precompiled bytecode it would recompile the standard library
    # on every start.
    subprocess.call(
        [python, "-I", "-m", "compileall", "-qq", "-x", "/(test|lib2to3)/", usr + "/lib"]
    )


def give_pip_a_bundle(wheel):
    """Patch Debian's pip, which does not even start on a host that lacks Debian's CA bundle."""
    with zipfile.ZipFile(wheel) as original:
        members = {name: original.read(name) for name in original.namelist()}
    certifi = members.get(_PIP_CERTIFI, b"")
    if b"DEBIAN_CA_CERTS_PATH" not in certifi or certifi.endswith(_OWN_BUNDLE):
        return
    members[_PIP_CERTIFI] += _OWN_BUNDLE
    with zipfile.ZipFile(wheel + ".new", "w") as patched:
        for name, content in members.items():
            patched.writestr(zipfile.ZipInfo(name), content)
    os.replace(wheel + ".new", wheel)


def works(python):
    """Return whether the interpreter runs on this host and can load its extension modules."""
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    try:
        return subprocess.call([python, "-I", "-c", _PROBE], **quiet) == 0
    except OSError:
        return False


def unpack(deb, usr):
    """Extract the files that the interpreter needs from a .deb, merging `/` and `/usr`."""
    with debian_downloads.open_data(deb) as tar:
        for member in tar:
            path = re.sub(r"^(\./)?(usr/)?", "", member.name)
            links_to_host = member.issym() and member.linkname.startswith("/")
            if not _NEEDED_PATHS.match(path) or links_to_host:
                continue
            target = os.path.join(usr, path)
            os.makedirs(os.path.dirname(target), exist_ok=True)
            if member.issym():
                os.symlink(member.linkname, target)
            elif member.isfile():
                _write(target, tar.extractfile(member).read(), member.mode)


def _write(path, data, mode=None):
    with open(path, "wb") as file:
        file.write(data)
    if mode is not None:
        os.chmod(path, mode & 0o755)


def relinked(program, libraries, loader=""):
    """Return an ELF executable with DT_RPATH set to `libraries`, and optionally a new loader.

    DT_RPATH is used because DT_RUNPATH would not apply to the dependencies of extension modules.

    The file has no space for the two new strings, which are the library path and the loader's path.
    They are therefore appended to it, at the start of a new page. A new program header must map
    that page into memory, and there is no space for that either. So a PT_NOTE header, which the
    program does not need to run, is overwritten with a PT_LOAD.
    """
    data = bytearray(program + b"\0" * (-len(program) % PAGE))
    (table_offset,) = struct.unpack_from("<Q", data, 32)  # e_phoff
    entry_size, count = struct.unpack_from("<HH", data, 54)  # e_phentsize, e_phnum
    # `headers` maps each type of program header to two positions in the file: that of the header,
    # and that of the segment which it describes. The new strings will be mapped at
    # `strings_address`, the first page after all loaded segments.
    headers = {}
    strings_address = 0
    for position in range(table_offset, table_offset + entry_size * count, entry_size):
        kind, _, offset, address, _, _, memory_size = struct.unpack_from("<IIQQQQQ", data, position)
        headers[kind] = (position, offset)
        if kind == PT_LOAD:
            end = address + memory_size
            padding = -end % PAGE
            strings_address = max(strings_address, end + padding)
    strings_offset = len(data)
    data += libraries.encode() + b"\0"
    if loader:
        length = len(loader.encode()) + 1
        offset_in_page = len(data) % PAGE  # The loader's path follows the library path.
        loader_offset = strings_offset + offset_in_page
        loader_address = strings_address + offset_in_page
        # p_offset, p_vaddr, p_paddr, p_filesz and p_memsz, which start at byte 8 of the header.
        fields = (loader_offset, loader_address, loader_address, length, length)
        interp_position, _ = headers[PT_INTERP]
        struct.pack_into("<QQQQQ", data, interp_position + 8, *fields)
        data += loader.encode() + b"\0"
    length = len(data) - strings_offset
    # p_type, p_flags, p_offset, p_vaddr, p_paddr, p_filesz, p_memsz and p_align.
    load_header = (
        PT_LOAD,
        PF_R,
        strings_offset,
        strings_address,
        strings_address,
        length,
        length,
        PAGE,
    )
    note_position, _ = headers[PT_NOTE]
    struct.pack_into("<IIQQQQQQ", data, note_position, *load_header)

    # Add DT_RPATH to the dynamic section. Its value is an offset from the string table.
    _, position = headers[PT_DYNAMIC]
    string_table = None
    while True:
        tag, value = struct.unpack_from("<QQ", data, position)
        if tag == DT_STRTAB:
            string_table = value
        if tag == DT_NULL:
            # Linkers leave spare DT_NULL entries, so a later one still terminates the table.
            struct.pack_into("<QQ", data, position, DT_RPATH, strings_address - string_table)
            return bytes(data)
        position += 16


if __name__ == "__main__":
    try:
        print(main(*sys.argv[1:]))
    except BootstrapError as failure:
        log("error: {}\nhint: {}".format(*failure.args))
        sys.exit(1)
    except KeyboardInterrupt:
        log("error: interrupted; run the command again to resume")
        sys.exit(130)
    except OSError as error:
        log(f"error: {error.filename or sys.argv[1]}: {error.strerror or error}")
        sys.exit(1)
