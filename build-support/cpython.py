"""Install a relocatable CPython from Debian packages, for hosts that lack the needed version.

    python3 build-support/cpython.py STORE 3rdparty/debian/bullseye.lock cpython39

This unpacks the named package set of the lock below STORE, unless it is already there, and prints
the interpreter's path. Packages are downloaded from the same mirrors as in `tools.debian` (see
docs/release/packages.md), verified by hash, and stored in the same layout. A test keeps the two in
sync.

The script runs before anything else is installed, so it supports CPython 3.6 and later and uses
only the standard library.
"""

import fcntl
import glob
import hashlib
import http.client
import io
import json
import os
import re
import shutil
import struct
import subprocess
import sys
import tarfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor, as_completed

LAYOUT_VERSION = 1
"""Increment this whenever the same packages are unpacked into a different tree."""
WORKERS = 4
ATTEMPTS = 4
TIMEOUT_S = 30.0
CHUNK = 1 << 18

SNAPSHOT_URL = "https://snapshot.debian.org"
SNAPSHOT_ATTEMPTS = 8
LONGEST_PAUSE_S = 120
LISTING_LIMIT = 4 << 20
BUSY_STATUSES = (408, 429, 500, 502, 503, 504, 509)

LIBRARIES = "lib/x86_64-linux-gnu"
BUNDLE = "share/ca-certificates.crt"
"""A CA bundle for hosts that have none. build-support/setup.sh looks for it."""
LIBC = "libc6"
"""Unpacked separately, because the host's C library is used if it is new enough."""
PAGE = 4096
PT_LOAD, PT_DYNAMIC, PT_INTERP, PT_NOTE, PF_R = 1, 2, 3, 4, 4
DT_NULL, DT_STRTAB, DT_RPATH = 0, 5, 15
"""Constants from elf(5)."""

_NEEDED_PATHS = re.compile(
    r"(bin/python3\.\d+$|include/|lib/|share/(python-wheels|ca-certificates)/)"
)
_WHEELS = "sys.base_prefix + '/share/python-wheels"
_PROBE = "import ctypes, ensurepip, hashlib, lzma, sqlite3, ssl, uuid, venv, zlib"

_INSTALL_HINT = (
    "or install that CPython yourself; the top of ./pants lists the variables that select it"
)
_NETWORK_HINT = (
    "check the network, or set STRAKE_DEBIAN_MIRROR to a Debian mirror; " + _INSTALL_HINT
)


class BootstrapError(Exception):
    """A fatal error. Its arguments are the message and the hint."""


def main(store, lock, name):
    with open(lock, encoding="utf-8") as file:
        packages = [one for one in json.load(file)["packages"] if name in one["sets"]]
    minor = next(p["name"] for p in packages if re.match(r"python3\.\d+$", p["name"]))
    names = json.dumps([LAYOUT_VERSION, sorted(package["sha256"] for package in packages)])
    digest = hashlib.sha256(names.encode()).hexdigest()[:16]
    tree = os.path.join(store, "cpython", f"{minor}-{digest}")
    python = os.path.join(tree, "usr/bin", minor)
    os.makedirs(tree, exist_ok=True)
    with open(tree + ".lock", "w") as mutex:
        fcntl.flock(mutex, fcntl.LOCK_EX)
        if not (os.path.exists(tree + ".ok") and works(python)):
            debs = fetch(packages, store, "CPython " + minor[len("python") :])
            shutil.rmtree(tree)
            build_tree(tree, python, debs)
            with open(tree + ".ok", "w"):
                pass
    return python


# Mirror selection, with the same precedence as tools/debian/mirrors.py.


def sources(store, env, etc_apt="/etc/apt"):
    """Return one function per mirror that maps a package to its URL, in order of preference.

    The list is empty if there is only the snapshot archive.
    """
    for values in (env, _user_config(env), _recorded(store)):
        found = []
        if values.get("STRAKE_MIRROR"):
            found.append(_by_content(_url(values["STRAKE_MIRROR"])))
        if values.get("STRAKE_DEBIAN_MIRROR"):
            found.append(_by_name([_url(one) for one in values["STRAKE_DEBIAN_MIRROR"].split()]))
        if found:
            return found
    urls = [url.rstrip("/") for url in _apt_urls(etc_apt)]
    main = [url for url in urls if url.endswith("/debian")]
    security = [url for url in urls if url.endswith(("/debian-security", "debian.org/security"))]
    if not main and _snapshot_setting(env) != "off":
        return []
    if not main:
        raise BootstrapError(
            "no Debian mirror is known: nothing is set and this host's apt names none",
            "set STRAKE_DEBIAN_MIRROR to the URL that holds debian/ and debian-security/; "
            + _INSTALL_HINT,
        )
    return [_by_name(main[:1] + security[:1])]


def snapshot_archive(mirror_urls, package, env):
    """Return the URL of the snapshot archive behind a package's mirror URLs, or "" if it is off."""
    setting = _snapshot_setting(env)
    last = mirror_urls[-1] if mirror_urls else ""
    if setting == "off" or last.endswith(package["sha256"]):  # only a content-addressed mirror
        return ""
    is_online = not last or last.startswith(("http://", "https://"))
    return setting or (SNAPSHOT_URL if is_online else "")


def _snapshot_setting(env):
    """Return the variable, into which build-support/setup.sh has read the user's file."""
    name = "STRAKE_DEBIAN_SNAPSHOT"
    return (env.get(name) or os.environ.get(name, "")).rstrip("/")


def _by_content(base):
    return lambda package: "{}/sha256/{}/{}".format(base, package["sha256"][:2], package["sha256"])


def _by_name(urls):
    if len(urls) == 1:
        parent = urls[0][: -len("/debian")] if urls[0].endswith("/debian") else urls[0]
        urls = [parent + "/debian", parent + "/debian-security"]

    def url(package):
        archive, _, path = package["pool"].partition("/")
        return "{}/{}".format(urls[archive == "debian-security"], urllib.parse.quote(path))

    return url


def _url(location):
    location = re.sub(r"^(file|copy):/*", "file:///", location.strip())
    if "://" not in location:
        location = "file://" + urllib.parse.quote(os.path.abspath(os.path.expanduser(location)))
    return location.rstrip("/")


def _user_config(env):
    base = env.get("XDG_CONFIG_HOME", "")
    if not base.startswith("/"):
        base = os.path.join(env.get("HOME", ""), ".config")
    table = re.search(
        r"^\[mirror\]$(.*?)(^\[|\Z)", _read_text(base + "/strake/config.toml"), re.M | re.S
    )
    pairs = re.findall(
        r"""^\s*(content|debian)\s*=\s*["'](.*?)["']""", table[1] if table else "", re.M
    )
    names = {"content": "STRAKE_MIRROR", "debian": "STRAKE_DEBIAN_MIRROR"}
    return {names[name]: value for name, value in pairs}


def _recorded(store):
    return json.loads(_read_text(os.path.join(store, "mirror.json")) or "{}")


def _apt_urls(etc_apt):
    files = [etc_apt + "/sources.list", *sorted(glob.glob(etc_apt + "/sources.list.d/*"))]
    for stanza in "\n\n".join(map(_read_text, files)).split("\n\n"):
        if re.search(r"^enabled:\s*(no|false|0|off|without)\b", stanza, re.M | re.I):
            continue
        for line in re.findall(r"^(?:deb\s+(?:\[.*?\])?|uris:)(.*)", stanza, re.M | re.I):
            for word in line.split():
                # Cloud images use mirror+file:, which names a file with one URL per line.
                listed = (
                    _read_text(word[len("mirror+file:") :]) if word.startswith("mirror+") else word
                )
                yield from re.findall(r"^(?:https?|file|copy):\S+", listed, re.M)


def _read_text(path):
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read()
    except OSError:
        return ""


def proxies(store, env):
    """Return proxies by scheme, from the environment, else mirror.json, else apt's config.

    The key `no` holds `no_proxy`.
    """
    bypass, found = "", {}
    for settings in (env, _recorded(store), _apt_proxies()):
        lower = {name.lower(): value for name, value in sorted(settings.items()) if value}
        bypass = bypass or lower.get("no_proxy", "")
        found = {one: lower[one + "_proxy"] for one in ("http", "https") if one + "_proxy" in lower}
        if found:
            break
    return dict(found, no=bypass) if bypass else found


def _apt_proxies():
    try:
        output = subprocess.check_output(["apt-config", "dump"], stderr=subprocess.DEVNULL)
    except (OSError, subprocess.CalledProcessError):
        return {}
    lines = re.findall(r'^Acquire::(https?)::Proxy(::\S+)? "(.+)";', output.decode(), re.M | re.I)
    found = {scheme + "_proxy": url for scheme, host, url in lines if not host and "://" in url}
    direct = [host[2:] for _, host, word in lines if host and word.upper() == "DIRECT"]
    return dict({"https_proxy": found.get("http_proxy")}, no_proxy=",".join(direct), **found)


# Downloading and verifying packages.


def fetch(packages, store, what):
    """Download missing packages, resuming partial files. Return the paths by package name."""
    files = {
        package["name"]: os.path.join(
            store, "store/sha256", package["sha256"][:2], package["sha256"]
        )
        for package in packages
    }
    missing = [
        package for package in packages if not _digest_matches(files[package["name"]], package)
    ]
    if not missing:
        return files
    mirrors = sources(store, os.environ)
    chosen = proxies(store, os.environ)
    os.environ["no_proxy"] = chosen.pop("no", "")  # urllib reads it from the environment
    opener = urllib.request.build_opener(urllib.request.ProxyHandler(chosen))
    archive = SnapshotClient(opener)
    total, done, last_report = sum(package["size"] for package in missing), 0, 0.0
    with ThreadPoolExecutor(WORKERS) as pool:
        jobs = {
            pool.submit(
                _download, package, files[package["name"]], mirrors, opener, archive
            ): package
            for package in missing
        }
        try:
            for job in as_completed(jobs):
                job.result()
                done += jobs[job]["size"]
                if time.monotonic() - last_report > 2 or done == total:
                    last_report = time.monotonic()
                    log(f"fetching {what}: {done / 1e6:.0f} of {total / 1e6:.0f} MB")
        except BaseException:
            for job in jobs:
                job.cancel()
            raise
    return files


def _download(package, target, mirrors, opener, archive):
    os.makedirs(os.path.dirname(target), exist_ok=True)
    part = os.path.join(os.path.dirname(target), ".cpython-" + package["sha256"])
    urls = [mirror(package) for mirror in mirrors]
    problems = []
    is_gone = True
    for url in urls:
        for attempt in range(ATTEMPTS):
            time.sleep(attempt)
            problem = "expected sha256 {}, found a different digest".format(package["sha256"])
            is_gone = False
            try:
                _receive(opener, url, part)
            except (OSError, http.client.HTTPException) as error:
                problem = str(error) or type(error).__name__
                is_gone = getattr(error, "code", 0) in (404, 410) or url.startswith("file:")
            if _publish(part, target, package):
                return
            problems.append(f"{problem} at {url}")
            if is_gone:
                break
    reasons = problems[:1]
    base = snapshot_archive(urls, package, os.environ)
    if base and is_gone:
        problem = archive.download(base, package, part, target)
        if not problem:
            return
        reasons.append("the snapshot archive failed: " + problem)
    raise BootstrapError(
        "package {name} {version}: ".format(**package) + "; ".join(reasons), _NETWORK_HINT
    )


def _publish(part, target, package):
    """Rename a download to `target` if it matches the lock. Delete it if it cannot be resumed."""
    if _digest_matches(part, package):
        os.chmod(part, 0o444)
        os.replace(part, target)
        return True
    if os.path.exists(part) and os.path.getsize(part) >= package["size"]:
        os.unlink(part)
    return False


class SnapshotClient:
    """A client of Debian's snapshot archive, which tools/debian/snapshot.py describes.

    It sends one request at a time, and none after a download has failed.
    """

    def __init__(self, opener):
        self._opener = opener
        self._turn = threading.Lock()
        self._announced = False
        self._problem = ""

    def download(self, base, package, part, target):
        """Download a package to `target`. Return why that failed, or an empty string."""
        with self._turn:
            if not self._announced:
                self._announced = True
                log("note: downloading from Debian's snapshot archive, which is slow")
                log("hint: set STRAKE_DEBIAN_MIRROR to a nearby Debian mirror")
            self._problem = self._problem or self._with_retries(base, package, part, target)
            return self._problem

    def _with_retries(self, base, package, part, target):
        for attempt in range(1, SNAPSHOT_ATTEMPTS + 1):
            problem = "it has no file with sha256 " + package["sha256"]
            attempts, pause = ATTEMPTS, min(2**attempt, LONGEST_PAUSE_S)
            try:
                for url in self._file_urls(base, package):
                    _receive(self._opener, url, part)
                    if _publish(part, target, package):
                        return ""
            except urllib.error.HTTPError as error:
                problem = str(error)
                attempts = SNAPSHOT_ATTEMPTS if error.code in BUSY_STATUSES else 1
                retry_after = error.headers.get("Retry-After", "")
                if retry_after.isdecimal():
                    pause = max(pause, int(retry_after))
            except (OSError, http.client.HTTPException) as error:
                problem = str(error) or type(error).__name__
            except (ValueError, KeyError, TypeError, AttributeError):
                problem = "it sent no list of files"
            if attempt >= attempts or pause > LONGEST_PAUSE_S:
                break
            time.sleep(pause)
        return problem

    def _file_urls(self, base, package):
        path = urllib.parse.quote("/mr/binary/{name}/{version}/binfiles".format(**package))
        request = urllib.request.Request(f"{base}{path}?fileinfo=1", None, {"User-Agent": "strake"})
        with self._opener.open(request, timeout=TIMEOUT_S) as response:
            files = json.loads(response.read(LISTING_LIMIT))["fileinfo"]
        wanted = (os.path.basename(package["pool"]), package["size"])
        return [
            base + "/file/" + urllib.parse.quote(sha1, safe="")
            for sha1, places in files.items()
            if any((place["name"], place["size"]) == wanted for place in places)
        ]


def _receive(opener, url, part):
    """Resume the download into `part`, or restart it if the server ignores the Range header."""
    with open(part, "ab") as file:
        headers = {"User-Agent": "strake"}
        if file.tell():
            headers["Range"] = f"bytes={file.tell()}-"
        with opener.open(
            urllib.request.Request(url, headers=headers), timeout=TIMEOUT_S
        ) as response:
            if response.getcode() != 206:
                file.truncate(0)
            shutil.copyfileobj(response, file, CHUNK)


def _digest_matches(path, package):
    digest = hashlib.sha256()
    try:
        with open(path, "rb") as file:
            for chunk in iter(lambda: file.read(CHUNK), b""):
                digest.update(chunk)
    except OSError:
        return False
    return digest.hexdigest() == package["sha256"]


# Unpacking the interpreter.


def build_tree(tree, python, debs):
    """Unpack the packages and patch the interpreter so that the tree is relocatable."""
    usr, libc = os.path.join(tree, "usr"), os.path.join(tree, "libc")
    for name, deb in sorted(debs.items()):
        if name != LIBC:
            unpack(deb, usr)
    with open(os.path.join(usr, BUNDLE), "wb") as bundle:
        for path in sorted(glob.glob(glob.escape(usr) + "/share/ca-certificates/*/*.crt")):
            with open(path, "rb") as file:
                bundle.write(file.read())
    for path in glob.glob(glob.escape(usr) + "/lib/python3.*/ensurepip/__init__.py"):
        text = _read_text(path).replace("sysconfig.get_config_var('WHEEL_PKG_DIR')", _WHEELS + "'")
        _write(path, text.replace("'/usr/share/python-wheels", _WHEELS).encode())
    with open(python, "rb") as file:
        program = file.read()
    _write(python, relinked(program, "$ORIGIN/../" + LIBRARIES))
    if not works(python):
        unpack(debs[LIBC], libc)
        own = f"{libc}/{LIBRARIES}"
        loader = own + "/ld-linux-x86-64.so.2"
        _write(python, relinked(program, f"$ORIGIN/../{LIBRARIES}:{own}", loader))
        if not works(python):
            raise BootstrapError(f"{python} does not run on this machine", _INSTALL_HINT)
    # ./strake runs with -B, so without precompiled bytecode it would recompile the standard library
    # on every start.
    subprocess.call(
        [python, "-I", "-m", "compileall", "-qq", "-x", "/(test|lib2to3)/", usr + "/lib"]
    )


def works(python):
    """Return whether the interpreter runs on this host and can load its extension modules."""
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    try:
        return subprocess.call([python, "-I", "-c", _PROBE], **quiet) == 0
    except OSError:
        return False


def unpack(deb, usr):
    """Extract the files that the interpreter needs from a .deb, merging `/` and `/usr`."""
    with open(deb, "rb") as file:
        members = dict(_ar(file.read()))
    name = next(name for name in members if name.startswith("data.tar"))
    with tarfile.open(fileobj=io.BytesIO(members[name])) as tar:
        for member in tar:
            path = re.sub(r"^(\./)?(usr/)?", "", member.name)
            if not _NEEDED_PATHS.match(path) or (
                member.issym() and member.linkname.startswith("/")
            ):
                continue
            target = os.path.join(usr, path)
            os.makedirs(os.path.dirname(target), exist_ok=True)
            if member.issym():
                os.symlink(member.linkname, target)
            elif member.isfile():
                _write(target, tar.extractfile(member).read(), member.mode)


def _ar(data):
    """Yield the name and content of each member of an `ar` archive (deb(5))."""
    position = len(b"!<arch>\n")
    while position < len(data):
        name, size = data[position : position + 16], int(data[position + 48 : position + 58])
        yield name.decode().strip().rstrip("/"), data[position + 60 : position + 60 + size]
        position += 60 + size + size % 2


def _write(path, data, mode=None):
    with open(path, "wb") as file:
        file.write(data)
    if mode is not None:
        os.chmod(path, mode & 0o755)


def relinked(program, libraries, loader=""):
    """Return an ELF executable with DT_RPATH set to `libraries`, and optionally a new loader.

    DT_RUNPATH would not apply to the dependencies of extension modules. The new strings are
    appended to the file, and a PT_NOTE program header is turned into a PT_LOAD that maps them.
    """
    data = bytearray(program + b"\0" * (-len(program) % PAGE))
    (start,) = struct.unpack_from("<Q", data, 32)
    size, count = struct.unpack_from("<HH", data, 54)
    headers, end = {}, 0
    for position in range(start, start + size * count, size):
        kind, _, offset, address, _, _, memory = struct.unpack_from("<IIQQQQQ", data, position)
        headers[kind] = (position, offset)
        if kind == PT_LOAD:
            end = max(end, address + memory + -(address + memory) % PAGE)
    strings_offset = len(data)
    data += libraries.encode() + b"\0"
    if loader:
        length = len(loader.encode()) + 1
        where = (strings_offset + len(data) % PAGE, end + len(data) % PAGE)
        struct.pack_into(
            "<QQQQQ", data, headers[PT_INTERP][0] + 8, *where, where[1], length, length
        )
        data += loader.encode() + b"\0"
    length = len(data) - strings_offset
    note = (PT_LOAD, PF_R, strings_offset, end, end, length, length, PAGE)
    struct.pack_into("<IIQQQQQQ", data, headers[PT_NOTE][0], *note)

    position = headers[PT_DYNAMIC][1]
    names = None
    while True:
        tag, value = struct.unpack_from("<QQ", data, position)
        if tag == DT_STRTAB:
            names = value
        if tag == DT_NULL:
            # Linkers leave spare DT_NULL entries, so a later one still terminates the table.
            struct.pack_into("<QQ", data, position, DT_RPATH, end - names)
            return bytes(data)
        position += 16


def log(text):
    print(text, file=sys.stderr, flush=True)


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
