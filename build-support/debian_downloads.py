"""Download locked Debian packages before any other part of the project can run.

The sources and their order are those of tools/debian/mirrors.py, and the files are stored in the
same layout. A test keeps the two in sync. This module supports CPython 3.6 and later, and uses only
the standard library.
"""

import glob
import hashlib
import http.client
import io
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor, as_completed

WORKERS = 4
ATTEMPTS = 4
TIMEOUT_S = 30.0
CHUNK = 1 << 18

SNAPSHOT_URL = "https://snapshot.debian.org"
SNAPSHOT_ATTEMPTS = 8
LONGEST_PAUSE_S = 120
LISTING_LIMIT = 4 << 20
BUSY_STATUSES = (408, 429, 500, 502, 503, 504, 509)
RANGE_NOT_SATISFIABLE = 416

ETC_APT = "/etc/apt"
DEBOOTSTRAP_LOCK = os.path.join(os.path.dirname(__file__), "../3rdparty/debian/debootstrap.lock")

_PUBLIC_MIRRORS = (
    ("./usr/sbin/debootstrap", r'^DEF_MIRROR="(\S+)"'),
    ("./usr/share/debootstrap/scripts/etch", r"^default_mirror (\S+)"),
)
"""Where debootstrap names the default mirror and the archive of old releases."""

INSTALL_HINT = (
    "or install that CPython yourself; the top of ./pants lists the variables that select it"
)
_NETWORK_HINT = "check the network, or set STRAKE_DEBIAN_MIRROR to a Debian mirror; " + INSTALL_HINT


class BootstrapError(Exception):
    """A fatal error. Its arguments are the message and the hint."""


def locked_packages(lock, name):
    """Return the packages of one set of a lock file."""
    with open(lock, encoding="utf-8") as file:
        return [package for package in json.load(file)["packages"] if name in package["sets"]]


# The selection of sources.


class Selection:
    """The sources to try, in order.

    Attributes:
        mirrors: the user's mirrors and the host's, as functions that map a package to its URL.
        uses_public: whether Debian's public mirrors come next.
        snapshot: the URL of the snapshot archive, or "" if it is off.
    """

    def __init__(self, store, env):
        # build-support/setup.sh has read the user's file into this variable.
        name = "STRAKE_DEBIAN_SNAPSHOT"
        setting = (env.get(name) or os.environ.get(name, "")).rstrip("/")
        content, debian = _named_mirrors(store, env)
        is_named = bool(content or debian)
        archives = [debian] if debian else []
        is_on_server = debian.startswith(("http://", "https://"))
        if not is_named or (is_on_server and setting != "off"):
            archives += _host_mirrors()
        self.mirrors = [_by_content(_url(content))] if content else []
        self.mirrors += [_by_name(urls) for urls in dict.fromkeys(map(_archive_urls, archives))]

        is_online = archives[0].startswith(("http://", "https://")) if archives else not content
        self.uses_public = is_online and not (is_named and setting == "off")
        if setting == "off" or (content and not debian):
            self.snapshot = ""
        else:
            self.snapshot = setting or (SNAPSHOT_URL if is_online else "")


def _named_mirrors(store, env):
    """Return the values of STRAKE_MIRROR and STRAKE_DEBIAN_MIRROR, or of their equivalents."""
    for values in (env, _user_config(env), _recorded(store)):
        found = (values.get("STRAKE_MIRROR", ""), values.get("STRAKE_DEBIAN_MIRROR", "").strip())
        if any(found):
            return found
    return "", ""


def _host_mirrors():
    """Return a list with the host's Debian mirror, as a value of STRAKE_DEBIAN_MIRROR, if any.

    This is simpler than tools/debian/aptsources.py, because a wrong choice costs only a few dozen
    requests here.
    """
    urls = [url.rstrip("/") for url in _apt_urls()]
    main = [url for url in urls if url.endswith("/debian")]
    security = [url for url in urls if url.endswith(("/debian-security", "debian.org/security"))]
    return [" ".join(main[:1] + security[:1])] if main else []


def _apt_urls():
    """Yield the URLs of the enabled apt sources, except for those that are plainly a vendor's."""
    files = [ETC_APT + "/sources.list"]
    for suffix in (".list", ".sources"):
        files += glob.glob(glob.escape(ETC_APT) + "/sources.list.d/*" + suffix)
    text = "\n\n".join(read_text(file) for file in sorted(files))
    text = re.sub(r"(?m)^\s*#.*\n", "", text)
    entries = re.findall(r"(?m)^\s*deb\s.*", text)
    entries += [stanza for stanza in text.split("\n\n") if re.search(r"(?mi)^uris:", stanza)]
    for entry in entries:
        if re.search(r"(?mi)^enabled:\s*(no|false|0|off|without)\b", entry):
            continue
        if "signed-by" in entry.lower():
            is_debian = "debian-archive-" in entry
        else:
            has_vendors_suite = re.search(r"\s(stable|any-version)\s", entry)
            is_debian = "stable-updates" in text or not has_vendors_suite
        if not is_debian:
            continue
        for word in entry.split():
            # Cloud images use mirror+file:, which names a file with one URL per line.
            listed = read_text(word[len("mirror+file:") :]) if word.startswith("mirror+") else word
            yield from re.findall(r"^(?:https?|file|copy):\S+", listed, re.M)


def public_mirrors(deb):
    """Return the default mirror and the archive of old releases, from debootstrap's package."""
    with open_data(deb) as tar:
        urls = [
            re.search(pattern, tar.extractfile(name).read().decode(), re.M)[1]
            for name, pattern in _PUBLIC_MIRRORS
        ]
    return [_by_name(_archive_urls(url)) for url in urls]


def _by_content(base):
    """Return a mirror that has each package under its hash."""
    return lambda package: "{}/sha256/{}/{}".format(base, package["sha256"][:2], package["sha256"])


def _archive_urls(value):
    """Return the URLs of the main and the security archive, for a value of STRAKE_DEBIAN_MIRROR."""
    urls = tuple(_url(word) for word in value.split())
    if len(urls) > 1:
        return urls
    parent = urls[0][: -len("/debian")] if urls[0].endswith("/debian") else urls[0]
    return parent + "/debian", parent + "/debian-security"


def _by_name(urls):
    """Return a mirror that has Debian's layout, from its main and its security archive."""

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
        r"^\[mirror\]$(.*?)(^\[|\Z)", read_text(base + "/strake/config.toml"), re.M | re.S
    )
    pairs = re.findall(
        r"""^\s*(content|debian)\s*=\s*["'](.*?)["']""", table[1] if table else "", re.M
    )
    names = {"content": "STRAKE_MIRROR", "debian": "STRAKE_DEBIAN_MIRROR"}
    return {names[name]: value for name, value in pairs}


def _recorded(store):
    """Return the mirror settings that ./pants has recorded in the store."""
    return json.loads(read_text(os.path.join(store, "mirror.json")) or "{}")


def read_text(path):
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
        schemes = (scheme for scheme in ("http", "https", "all") if scheme + "_proxy" in lower)
        found = {scheme: lower[scheme + "_proxy"] for scheme in schemes}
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


def blob_path(store, package):
    """Return the path of a package in the store."""
    return os.path.join(store, "store/sha256", package["sha256"][:2], package["sha256"])


def fetch(packages, store, what):
    """Download missing packages, resuming partial files. Return the paths by package name."""
    files = {package["name"]: blob_path(store, package) for package in packages}
    missing = [
        package for package in packages if not _digest_matches(files[package["name"]], package)
    ]
    if not missing:
        return files
    downloader = Downloader(store)
    total, done, last_report = sum(package["size"] for package in missing), 0, 0.0
    with ThreadPoolExecutor(WORKERS) as pool:
        jobs = {pool.submit(downloader.download, package): package for package in missing}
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


class Downloader:
    """Downloads packages from the first source that delivers each. Threads share one instance."""

    def __init__(self, store):
        self._store = store
        self._selection = Selection(store, os.environ)
        self._public = None if self._selection.uses_public else []
        self._down = set()
        self._mutex = threading.Lock()
        chosen = proxies(store, os.environ)
        os.environ["no_proxy"] = chosen.pop("no", "")  # urllib reads it from the environment
        if "all" in chosen:
            chosen = {"http": chosen["all"], "https": chosen["all"], **chosen}
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler(chosen))
        self._archive = SnapshotClient(self._opener)

    def download(self, package):
        """Put a package into the store. Raises BootstrapError."""
        self._download(package, self._all_mirrors(), announce=True)

    def _all_mirrors(self):
        yield from self._selection.mirrors
        with self._mutex:
            if self._public is None:
                self._public = self._look_up_public_mirrors()
        yield from self._public

    def _look_up_public_mirrors(self):
        (package,) = locked_packages(DEBOOTSTRAP_LOCK, "debootstrap")
        deb = blob_path(self._store, package)
        if not _digest_matches(deb, package):
            try:
                self._download(package, self._selection.mirrors, announce=False)
            except BootstrapError:
                return []  # The download that needed them reports what went wrong.
        return public_mirrors(deb)

    def _download(self, package, mirrors, announce):
        target = blob_path(self._store, package)
        os.makedirs(os.path.dirname(target), exist_ok=True)
        part = os.path.join(os.path.dirname(target), ".cpython-" + package["sha256"])
        problems = []
        for mirror in self._down_last(mirrors):
            problem = self._try_mirror(mirror, package, part, target)
            if not problem:
                return
            problems.append(problem)
        reasons = problems[:1]
        if self._selection.snapshot:
            if announce:
                self._archive.announce()
            problem = self._archive.download(self._selection.snapshot, package, part, target)
            if not problem:
                return
            reasons.append("the snapshot archive failed: " + problem)
        if not reasons:
            raise BootstrapError(
                "no Debian mirror is known: nothing is set and this host's apt names none",
                "set STRAKE_DEBIAN_MIRROR to the URL that holds debian/ and debian-security/; "
                + INSTALL_HINT,
            )
        raise BootstrapError(
            "package {name} {version}: ".format(**package) + "; ".join(reasons), _NETWORK_HINT
        )

    def _down_last(self, mirrors):
        """Yield the mirrors. Those that have been down come last."""
        postponed = []
        for mirror in mirrors:
            if mirror in self._down:
                postponed.append(mirror)
            else:
                yield mirror
        yield from postponed

    def _try_mirror(self, mirror, package, part, target):
        """Return why a mirror did not deliver the package, or an empty string if it did."""
        url = mirror(package)
        for attempt in range(ATTEMPTS):
            time.sleep(attempt)
            problem = "expected sha256 {}, found a different digest".format(package["sha256"])
            is_refused = False
            try:
                _receive(self._opener, url, part)
            except urllib.error.HTTPError as error:
                if error.code != RANGE_NOT_SATISFIABLE:  # That one means: the file is too short.
                    problem, is_refused = str(error), error.code not in BUSY_STATUSES
            except (OSError, http.client.HTTPException) as error:
                problem, is_refused = str(error) or type(error).__name__, url.startswith("file:")
            if _publish(part, target, package):
                return ""
            if is_refused:
                break
        else:
            self._down.add(mirror)
        shown = re.sub(r"//[^/]*@", "//", url)  # without a password
        return f"{problem} at {shown}"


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

    It sends one request at a time, and none after the archive has turned out to be down.
    """

    def __init__(self, opener):
        self._opener = opener
        self._one_at_a_time = threading.Lock()
        self._announced = threading.Lock()
        self._outage = ""

    def announce(self):
        """Tell the user that the archive is in use, once."""
        if self._announced.acquire(blocking=False):
            log("note: downloading from Debian's snapshot archive, which is slow")
            log("hint: set STRAKE_DEBIAN_MIRROR to a nearby Debian mirror")

    def download(self, base, package, part, target):
        """Download a package to `target`. Return why that failed, or an empty string."""
        with self._one_at_a_time:
            return self._outage or self._with_retries(base, package, part, target)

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
        if attempts > 1:  # The failure was not a refusal of just this file.
            self._outage = problem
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


def open_data(deb):
    """Return the tar file with the contents of a .deb."""
    with open(deb, "rb") as file:
        members = dict(_ar(file.read()))
    name = next(name for name in members if name.startswith("data.tar"))
    return tarfile.open(fileobj=io.BytesIO(members[name]))


def _ar(data):
    """Yield the name and content of each member of an `ar` archive (deb(5))."""
    position = len(b"!<arch>\n")
    while position < len(data):
        name, size = data[position : position + 16], int(data[position + 48 : position + 58])
        yield name.decode().strip().rstrip("/"), data[position + 60 : position + 60 + size]
        position += 60 + size + size % 2


def log(text):
    print(text, file=sys.stderr, flush=True)
