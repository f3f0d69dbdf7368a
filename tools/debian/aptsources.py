"""Read the host's apt configuration to find its Debian mirror and proxies.

Only the base URLs matter, because a mirror that serves the host's release also serves ours. Both
formats of sources.list(5) are supported: one-line and deb822.

The URLs of many vendors' repositories also end in `/debian`, so the URL alone does not show whether
a source is Debian's. The first of these facts that is known decides that:

1. The `Origin` in the release file that apt has downloaded from the source.
2. The key that the source names in `Signed-By`.
3. The form of the source: a URL such as `.../debian`, a suite such as `trixie` or `trixie-updates`,
   and the component `main`. Many vendors call their suite `stable`. So a source with the suite
   `stable` is taken for Debian's only if another source of this form has a suite such as
   `stable-updates`.

Like `source_order`, this module supports CPython 3.6 and uses only the standard library.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from email.parser import HeaderParser
from pathlib import Path
from typing import NamedTuple

from tools.debian.source_order import DebianMirror

SCHEMES = ("http", "https", "file", "copy")

_CONF = re.compile(
    r'//.*|#.*|/\*[\s\S]*?\*/|"(?P<text>[^"]*)"|(?P<word>[^\s{};"]+)|(?P<mark>[{};])'
)
"""A token of apt.conf: a comment, a quoted text, a bare word, or a punctuation mark."""
_PROXY = re.compile(r"acquire::(https?)::proxy(?:::(.+))?")
_LINE = re.compile(r"deb\s+(?:\[([^]]*)\]\s+)?(\S+)\s+(\S+)([^#]*)")
"""A line of sources.list: `deb [OPTIONS] URL SUITE COMPONENT...`."""
_DEBIAN_SUITE = re.compile(r"[a-z]+(-(proposed-)?updates|-security|-backports\S*|/updates)?")
_DEBIAN_KEYRING = "debian-archive-"
_FALSE = ("no", "false", "0", "off", "without", "disable")


class Source(NamedTuple):
    """An apt source.

    Attributes:
        url: the base URL, without a trailing slash.
        signed_by: the keys that may sign it, or "" for all that apt trusts.
        origin: the `Origin` of its release file, or None if apt has not downloaded that.
    """

    url: str
    suite: str
    components: "tuple[str, ...]" = ("main",)
    signed_by: str = ""
    origin: "str | None" = None

    @property
    def is_security(self) -> bool:
        """Whether it has security updates, which Debian keeps in an archive of their own."""
        return self.url.endswith("security") or self.suite.endswith("-security")

    @property
    def is_debian(self) -> "bool | None":
        """Whether it is Debian's archive, or None if neither its origin nor its key tells."""
        if self.origin is not None:
            return self.origin == "Debian"
        if self.signed_by:
            return _DEBIAN_KEYRING in self.signed_by
        return None

    @property
    def looks_like_debian(self) -> bool:
        """Whether its URL, suite and components are like those of Debian's archive."""
        has_usual_name = self.url.endswith(("/debian", "/debian-security", "debian.org/security"))
        has_usual_suite = bool(_DEBIAN_SUITE.fullmatch(self.suite))
        return has_usual_name and has_usual_suite and "main" in self.components


def of_debian(sources: "Sequence[Source]") -> "list[Source]":
    """Return Debian's sources: first those known by origin or key, then those that look like it."""
    known = [source for source in sources if source.is_debian]
    likely = [source for source in sources if source.is_debian is None and source.looks_like_debian]
    if not any(source.suite.startswith("stable-") for source in likely):
        likely = [source for source in likely if source.suite != "stable"]
    return [*known, *likely]


def mirror(etc_apt: Path) -> "DebianMirror | None":
    """Return the Debian mirror in apt's sources. The security archive defaults to a sibling URL."""
    own = of_debian(read(etc_apt))
    main = next((source.url for source in own if not source.is_security), None)
    if main is None:
        return None
    security = next((source.url for source in own if source.is_security), f"{main}-security")
    return DebianMirror(main, security)


def read(etc_apt: Path) -> "tuple[Source, ...]":
    """Return the enabled sources in /etc/apt, in apt's order. Unreadable files are skipped."""
    files = [etc_apt / "sources.list"]
    parts = etc_apt / "sources.list.d"
    if parts.is_dir():
        files += sorted(path for path in parts.iterdir() if path.suffix in (".list", ".sources"))
    lists = etc_apt.parent.parent / "var/lib/apt/lists"
    sources: list[Source] = []
    for path in files:
        try:
            text = path.read_text("utf-8", "replace")
        except OSError:
            continue
        entries = _deb822(text) if path.suffix == ".sources" else _lines(text)
        for entry in entries:
            origin = _origin(entry, lists)
            sources += (entry._replace(url=url, origin=origin) for url in _expand(entry.url))
    return tuple(dict.fromkeys(sources))


def _origin(source: Source, lists: Path) -> "str | None":
    """Return the `Origin` of a source's release file, "" if it has none, or None without the file.

    apt names the file after the URL, without the scheme and the login. The suite trixie of
    `http://example.org/debian` has `example.org_debian_dists_trixie_InRelease`.
    """
    place = re.sub(r"^[\w+]+:(//([^/]*@)?)?", "", source.url.rstrip("/"))
    stem = f"{place}/dists/{source.suite}/".replace("_", "%5f").replace("/", "_")
    for name in ("InRelease", "Release"):
        with suppress(OSError), (lists / (stem + name)).open("rb") as file:
            match = re.search(rb"^Origin: *(.*)", file.read(4096), re.MULTILINE)
            return match[1].decode("utf-8", "replace").strip() if match else ""
    return None


def proxies(etc_apt: Path) -> "dict[str, str]":
    """Return apt's proxy settings as `http_proxy`, `https_proxy` and `no_proxy` values.

    As in apt, the proxy for HTTP also serves HTTPS unless that has its own. Of the settings for
    single hosts, only `DIRECT` is used, which puts the host into `no_proxy`.
    """
    files = [etc_apt / "apt.conf"]
    parts = etc_apt / "apt.conf.d"
    if parts.is_dir():
        files = [*sorted(parts.iterdir()), *files]
    by_variable: dict[str, str] = {}
    direct: list[str] = []
    for path in files:
        try:
            text = path.read_text("utf-8", "replace")
        except OSError:
            continue
        for name, value in _settings(text):
            match = _PROXY.fullmatch(name)
            if match:
                scheme, host = match.groups()
                if not host:
                    by_variable[f"{scheme}_proxy"] = value
                elif value.upper() == "DIRECT":
                    direct.append(host)
    if "http_proxy" in by_variable:
        by_variable.setdefault("https_proxy", by_variable["http_proxy"])
    # A value that is no URL, such as DIRECT, means that the scheme has no proxy.
    by_variable = {name: url for name, url in by_variable.items() if "://" in url}
    if direct:
        by_variable["no_proxy"] = ",".join(dict.fromkeys(direct))
    return by_variable


def _settings(text: str) -> "Iterator[tuple[str, str]]":
    """Yield (lowercase name, value) from apt.conf(5), for `a::b "c";` and `a { b "c"; };`."""
    scopes: list[str] = []
    name = value = ""
    for token in _CONF.finditer(text):
        # A setting is a name and then a value. A comment matches none of the pattern's groups.
        if token["word"] or token["text"] is not None:
            if name:
                value = token["text"] or token["word"] or ""
            else:
                name = (token["word"] or "").lower()
        elif token["mark"] == "{":
            scopes.append(name)
            name = value = ""
        elif token["mark"]:
            if name and value:
                yield "::".join([*filter(None, scopes), name]), value
            if token["mark"] == "}" and scopes:
                scopes.pop()
            name = value = ""


def _lines(text: str) -> "Iterator[Source]":
    for line in text.splitlines():
        match = _LINE.match(line.strip())
        if match:
            options, url, suite, components = match.groups("")
            key = re.search(r"signed-by=(\S+)", options)
            yield Source(url, suite, tuple(components.split()), key[1] if key else "")


def _deb822(text: str) -> "Iterator[Source]":
    without_comments = re.sub(r"(?m)^#.*\n", "", text)
    for stanza in re.split(r"\n\s*\n", without_comments.strip()):
        fields = HeaderParser().parsestr(stanza)
        is_disabled = fields.get("enabled", "").strip().lower() in _FALSE
        if "deb" not in fields.get("types", "").split() or is_disabled:
            continue
        components = tuple(fields.get("components", "").split())
        for url in fields.get("uris", "").split():
            for suite in fields.get("suites", "").split():
                yield Source(url, suite, components, fields.get("signed-by", ""))


def _expand(url: str) -> "Iterator[str]":
    """Yield the base URLs that a source's URL stands for, if their scheme is supported.

    That is normally the URL itself. But cloud images use `mirror+file:`, which names a file with
    one URL per line.
    """
    if url.startswith("mirror+file:"):
        try:
            lines = Path(url.partition(":")[2]).read_text("utf-8", "replace").split("\n")
        except OSError:
            return
        urls = [
            words[0] for words in map(str.split, lines) if words and not words[0].startswith("#")
        ]
    else:
        urls = [url]
    for base_url in urls:
        if base_url.split(":", 1)[0] in SCHEMES:
            yield base_url.rstrip("/")
