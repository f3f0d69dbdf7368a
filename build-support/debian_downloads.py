"""Download locked Debian packages before any other part of the project can run.

A package comes from the first of these sources that delivers it:

1. STRAKE_MIRROR, the *content* mirror, which has each package under its hash.
2. STRAKE_DEBIAN_MIRROR, which has Debian's layout.
3. The Debian mirror in the host's apt sources.
4. Debian's public mirrors. Their URLs are read from the package debootstrap.
5. Debian's snapshot archive, which is slow, but keeps the packages that mirrors have deleted.

tools/debian/mirrors.py has the same order, and stores the files in the same layout. A test keeps
the two in sync. This module supports CPython 3.6 and later, and uses only the standard library.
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

    Three settings mean that the host is offline, and end the list after the user's own mirrors:

    - STRAKE_MIRROR without STRAKE_DEBIAN_MIRROR.
    - A STRAKE_DEBIAN_MIRROR that is a directory. The snapshot archive is then used only if
      STRAKE_DEBIAN_SNAPSHOT gives its URL.
    - Either mirror together with STRAKE_DEBIAN_SNAPSHOT=off.

    If the user has set no mirror, the list begins with the host's mirror. If that is a directory,
    it is treated like a STRAKE_DEBIAN_MIRROR that is one. Otherwise all sources are used, and
    STRAKE_DEBIAN_SNAPSHOT=off removes only the snapshot archive.

    Attributes:
        mirrors: the user's mirrors and the host's, as functions that map a package to its URL.
        uses_public: whether Debian's public mirrors come next.
        snapshot: the URL of the snapshot archive, or "" if it is off.
    """

    def __init__(self, store, env):
        # If the user's config file has this setting, build-support/setup.sh has exported it.
        name = "STRAKE_DEBIAN_SNAPSHOT"
        snapshot_setting = (env.get(name) or os.environ.get(name, "")).rstrip("/")
        is_snapshot_off = snapshot_setting == "off"
        content, debian = _named_mirrors(store, env)
        user_set_mirror = bool(content or debian)
        allows_other_mirrors = not user_set_mirror or (_is_http(debian) and not is_snapshot_off)

        archives = [debian] if debian else []
        if allows_other_mirrors:
            archives += _host_mirrors()
        self.mirrors = [_by_content(_url(content))] if content else []
        self.mirrors += [_by_name(urls) for urls in dict.fromkeys(map(_archive_urls, archives))]

        has_only_content_mirror = bool(content) and not debian
        is_online = _is_http(archives[0]) if archives else not has_only_content_mirror
        self.uses_public = is_online and allows_other_mirrors
        if is_snapshot_off or has_only_content_mirror:
            self.snapshot = ""
        else:
            self.snapshot = snapshot_setting or (SNAPSHOT_URL if is_online else "")


def _is_http(location):
    return location.startswith(("http://", "https://"))


def _named_mirrors(store, env):
    """Return the user's content mirror and Debian mirror. One that is not set is "".

    Both come from the first of these places that sets either: the environment, the user's config
    file, and the settings recorded in the store.
    """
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
        if not _seems_debian(entry, follows_stable="stable-updates" in text):
            continue
        for word in entry.split():
            # Cloud images use mirror+file:, which names a file with one URL per line.
            listed = read_text(word[len("mirror+file:") :]) if word.startswith("mirror+") else word
            yield from re.findall(r"^(?:https?|file|copy):\S+", listed, re.M)


def _seems_debian(entry, follows_stable):
    """Return whether an apt source seems to be Debian's own, and not a vendor's.

    The URL does not tell, because vendors' URLs end in /debian too. A source that names its key is
    Debian's if the key's name has `debian-archive-`. Otherwise the suite decides. Vendors often
    call theirs `stable` or `any-version`, so a source with one of those is taken for a vendor's.
    The exception is a host that `follows_stable`: its Debian source has the suite `stable` too.
    """
    if "signed-by" in entry.lower():
        return "debian-archive-" in entry
    return follows_stable or not re.search(r"\s(stable|any-version)\s", entry)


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
    """Return the URLs of the main and the security archive, for a value of STRAKE_DEBIAN_MIRROR.

    The value may be those two URLs. Otherwise, `http://host` and `http://host/debian` both stand
    for `http://host/debian` and `http://host/debian-security`.
    """
    urls = tuple(_url(word) for word in value.split())
    if len(urls) > 1:
        return urls
    parent = urls[0][: -len("/debian")] if urls[0].endswith("/debian") else urls[0]
    return parent + "/debian", parent + "/debian-security"


def _by_name(urls):
    """Return a mirror that has Debian's layout, from its main and its security archive."""

    def url(package):
        archive, _, path = package["pool"].partition("/")
        base = urls[1] if archive == "debian-security" else urls[0]
        return f"{base}/{urllib.parse.quote(path)}"

    return url


def _url(location):
    """Return the URL of a location, which may also be a path, or one of apt's `copy:` URLs."""
    location = re.sub(r"^(file|copy):/*", "file:///", location.strip())
    if "://" not in location:
        location = "file://" + urllib.parse.quote(os.path.abspath(os.path.expanduser(location)))
    return location.rstrip("/")


def _user_config(env):
    """Return the table [mirror] of the user's config.toml, by the names of the variables.

    Old versions of CPython have no TOML parser, so patterns find the table and its two keys.
    """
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
    """Return the text of a file, or "" if it is missing or unreadable."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read()
    except OSError:
        return ""


def proxies(store, env):
    """Return proxies by scheme, from the environment, else mirror.json, else apt's config.

    All proxies come from the first of these places that sets any. The hosts that bypass the proxy
    are returned under the key `no`, and may come from an earlier place: `no_proxy` in the
    environment also applies to a proxy from apt's config. Of `http_proxy` and `HTTP_PROXY`, the
    lowercase one wins.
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
    """Return apt's proxy settings under the names of the environment variables.

    `Acquire::http::Proxy "URL"` becomes `http_proxy`, and also `https_proxy` unless apt has one for
    HTTPS. `Acquire::http::Proxy::HOST "DIRECT"` adds HOST to `no_proxy`.
    """
    try:
        output = subprocess.check_output(["apt-config", "dump"], stderr=subprocess.DEVNULL)
    except (OSError, subprocess.CalledProcessError):
        return {}
    lines = re.findall(r'^Acquire::(https?)::Proxy(::\S+)? "(.+)";', output.decode(), re.M | re.I)
    found = {scheme + "_proxy": url for scheme, host, url in lines if not host and "://" in url}
    direct = [host[len("::") :] for _, host, word in lines if host and word.upper() == "DIRECT"]
    return {"https_proxy": found.get("http_proxy"), "no_proxy": ",".join(direct), **found}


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
        # Debian's public mirrors, or None until they have been looked up.
        self._public = None if self._selection.uses_public else []
        # The mirrors on which all attempts at some package have failed.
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
        """Yield the mirrors in order. The public ones are looked up only when they are reached."""
        yield from self._selection.mirrors
        with self._mutex:
            if self._public is None:
                self._public = self._look_up_public_mirrors()
        yield from self._public

    def _look_up_public_mirrors(self):
        """Download debootstrap's package, and return the public mirrors that it names."""
        (package,) = locked_packages(DEBOOTSTRAP_LOCK, "debootstrap")
        deb = blob_path(self._store, package)
        if not _digest_matches(deb, package):
            try:
                self._download(package, self._selection.mirrors, announce=False)
            except BootstrapError:
                return []  # The caller's own download reports an error if it fails too.
        return public_mirrors(deb)

    def _download(self, package, mirrors, announce):
        """Try `mirrors`, and then the snapshot archive. Raises BootstrapError.

        With `announce`, the user is told when the snapshot archive is used.
        """
        target = blob_path(self._store, package)
        os.makedirs(os.path.dirname(target), exist_ok=True)
        part = os.path.join(os.path.dirname(target), ".cpython-" + package["sha256"])
        problems = []
        for mirror in self._down_last(mirrors):
            problem = self._try_mirror(mirror, package, part, target)
            if not problem:
                return
            problems.append(problem)
        reasons = problems[:1]  # Of the mirrors, the error names only the first that was tried.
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
        """Return why a mirror did not deliver the package, or an empty string if it did.

        The download goes to the file `part`, which is renamed to `target` once it is verified.

        A refusal, such as status 404 or a missing local file, ends the attempts at once. Any other
        failure, such as a timeout or status 503, is retried. A mirror that fails all attempts is
        marked as down, and later packages try it last.
        """
        url = mirror(package)
        for attempt in range(ATTEMPTS):
            time.sleep(attempt)
            problem = "expected sha256 {}, found a different digest".format(package["sha256"])
            is_refused = False
            try:
                _receive(self._opener, url, part)
            except urllib.error.HTTPError as error:
                # Status 416 means that the mirror's file is no longer than what `part` has already.
                # The digest of `part` then decides.
                if error.code != RANGE_NOT_SATISFIABLE:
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
        """Download a package. Return why that failed, or an empty string.

        The number of attempts depends on the failure:

        - A busy archive (status 503, for example) gets SNAPSHOT_ATTEMPTS.
        - Any other HTTP error, such as 404, concerns only this package, and is not retried.
        - All other failures, such as a timeout, get ATTEMPTS.

        In the first and the last case, the archive is considered down once the attempts are used
        up, or if it asks for a pause above LONGEST_PAUSE_S. Later packages then fail at once, with
        the same reason.
        """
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
        """Return the URLs in the archive that may have the package.

        The archive stores files by SHA-1, which the lock lacks. So this requests the list of the
        package's files, and picks those with the right name and size.
        """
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
        # A header has 60 bytes: the name in the first 16, and the decimal size in bytes 48 to 57.
        # Contents are padded to an even length.
        name, size = data[position : position + 16], int(data[position + 48 : position + 58])
        yield name.decode().strip().rstrip("/"), data[position + 60 : position + 60 + size]
        position += 60 + size + size % 2


def log(text):
    print(text, file=sys.stderr, flush=True)
