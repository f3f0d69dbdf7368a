"""Finds units that were written for etcdctl's v2 commands, but would get the v3 ones.

`etcdctl set` and the other verbs that only v2 has work as they are. `get`, `watch` and the other
verbs that both versions have need `ETCDCTL_API=2`. A false alarm is worse than a missed hint, so
there is none if the variable may be set or the unit uses anything that only v3 has.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from services.lib.systemd import unit_file

VARIABLE = "ETCDCTL_API"
ADDRESS_FILES = ("/etc/environment", "/etc/network-environment", "/run/metadata/coreos")
"""Environment files that units read for the machine's addresses."""

_V2_VERBS = frozenset(
    "backup cluster-health exec-watch import ls mk mkdir rm rmdir set setdir update "
    "updatedir".split()
)
_SHARED_VERBS = frozenset("auth get member role user watch".split())
_V3_VERBS = frozenset(
    "alarm check compaction defrag del elect endpoint lease lock make-mirror move-leader put "
    "snapshot txn version".split()
)
_V2_GLOBAL_FLAGS = frozenset(
    "C D ca-file cert-file endpoint key-file no-sync o output peers timeout total-timeout u "
    "username".split()
)
"""Before the verb, these flags select v2 by themselves."""
_V2_FLAGS = frozenset("after-index forever path quorum recursive roles sort".split())
_V3_FLAGS = frozenset(
    "cacert cert command-timeout consistency count-only from-key key keys-only limit peer-urls "
    "prefix prev-kv print-value-only rev sort-by user w write-out".split()
)

_V2_SIGNS = re.compile(r":4001\b|/v2/keys\b|\betcd2\.service\b|\bETCDCTL_(?:PEERS|CA_FILE)=")
"""What only units for v2 contain: its client port, its URLs, its unit and its variables."""
_CALL = re.compile(r"(?<![\w./-])(?:/usr/bin/|/bin/)?etcdctl[ \t]+(?=([^;&|`)\n]{0,500})(.?))")
"""A call of etcdctl. The groups are its arguments, and the character that ends them."""
_COMMAND_START = re.compile(r"[;&|`\n]|\$\(")
_ELSEWHERE = re.compile(r"\b(?:docker|podman|rkt|kubectl|ssh|echo)\s")
"""Commands after which `etcdctl` is another machine's or container's program, or mere text."""
_CAPTURE = re.compile(r"(?:`|\$\()\s*\Z")
"""The start of a command substitution, at the end of the text before a call."""
_COMMENT = re.compile(r"^[ \t]*#.*", re.MULTILINE)
_SCRIPT = re.compile(r"(?<![\w.$/-])/[\w./-]+")
"""An absolute path, which may name a script."""
_SOURCED = re.compile(r"""(?:^|[\s;&"'])(?:source|\.)[ \t]+["']?([/$%][^\s;&|"']*)""")
"""A shell command that reads another file, such as `. /etc/environment`. The group is the file."""
_CONTEXT = 500
"""How many characters before a call are searched for the start of its command."""


class _Call(NamedTuple):
    verb: str
    selects_v2: bool
    """Whether etcdctl chooses v2 for this command line without the variable."""
    flags: frozenset[str]
    uses_value: bool
    """Whether the output of `get /PATH` is taken as the value. v3 also prints the key."""


def hint(unit: str, read: Callable[[str], str | None]) -> str:
    """Return advice for the text of a unit and its drop-ins, or "".

    `read` returns the text of a file on the unit's machine, or None if it is not known.
    """
    entries = [entry for entry in unit_file.entries(unit) if entry.key != "Description"]
    commands = "\n".join(entry.value for entry in entries if entry.key.startswith("Exec"))
    code = _with_scripts(commands, read)
    calls = list(_calls(code))
    affected_verbs = {call.verb for call in calls if not call.selects_v2}
    uses_v3 = any(call.verb in _V3_VERBS or call.flags & _V3_FLAGS for call in calls)
    if uses_v3 or not affected_verbs:
        return ""
    text = "\n".join((*(entry.line for entry in entries), code))
    files = [entry.value.removeprefix("-") for entry in entries if entry.key == "EnvironmentFile"]
    if VARIABLE in text or any(_may_set(path, read) for path in (*files, *_SOURCED.findall(code))):
        return ""
    uses_v2 = any(call.selects_v2 or call.uses_value or call.flags & _V2_FLAGS for call in calls)
    if not (uses_v2 or _V2_SIGNS.search(text)):
        return ""
    affected = " and ".join(f"`etcdctl {verb}`" for verb in sorted(affected_verbs))
    return (
        f"it was written for etcd's v2 API, but the default for {affected} is v3: "
        f"add Environment={VARIABLE}=2 to [Service]"
    )


def _with_scripts(commands: str, read: Callable[[str], str | None]) -> str:
    """Return the commands, followed by the code of each script that they name."""
    scripts = (read(path) or "" for path in dict.fromkeys(_SCRIPT.findall(commands)))
    return "\n".join((commands, *(_uncommented(text) for text in scripts if text.startswith("#!"))))


def _uncommented(text: str) -> str:
    return _COMMENT.sub("", text).replace("\\\n", " ")


def _may_set(path: str, read: Callable[[str], str | None]) -> bool:
    """Return whether a file may set the variable. An unknown file may, unless it has addresses."""
    text = read(path) if path else ""
    if text is None:
        return path not in ADDRESS_FILES
    return VARIABLE in _uncommented(text)


def _calls(code: str) -> Iterator[_Call]:
    for match in _CALL.finditer(code):
        before = code[max(match.start() - _CONTEXT, 0) : match.start()]
        if _ELSEWHERE.search(_COMMAND_START.split(before)[-1]):
            continue
        arguments, terminator = match.groups()
        words = [word.strip("\"'") for word in arguments.split()]
        verbs = (w for w in words if w in _V2_VERBS or w in _SHARED_VERBS or w in _V3_VERBS)
        if verb := next(verbs, ""):
            is_captured = _CAPTURE.search(before) is not None and terminator in ("`", ")")
            yield _call(verb, words, is_captured=is_captured)


def _call(verb: str, words: list[str], *, is_captured: bool) -> _Call:
    verb_at = words.index(verb)
    operand = words[verb_at + 1] if verb_at + 1 < len(words) else ""
    uses_value = verb == "get" and operand.startswith("/") and is_captured
    selects_v2 = (
        verb in _V2_VERBS
        or bool(_flags(words[:verb_at]) & _V2_GLOBAL_FLAGS)
        or (verb in ("user", "role") and operand == "remove")
    )
    return _Call(verb, selects_v2, _flags(words), uses_value)


def _flags(words: list[str]) -> frozenset[str]:
    return frozenset(word.lstrip("-").partition("=")[0] for word in words if word.startswith("-"))
