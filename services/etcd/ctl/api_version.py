"""The choice between the v2 and the v3 command line.

`ETCDCTL_API` decides if it is set. Otherwise a command line is v3, unless only v2 can understand
it. `ROOT` is the table of v2's commands and global flags.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import takewhile

from services.etcd.ctl.v2.command_table import HELP, ROOT, flag_of
from services.etcd.ctl.v2.invocation import flag_name
from services.etcd.ctl.variables import API_VARIABLE

SHARED_COMMANDS = frozenset({"auth", "get", "member", "role", "user", "watch"})
"""The v2 commands that v3 has too."""
V2_ONLY_COMMANDS = tuple(
    command for command in ROOT.load_subcommands() if command.name not in SHARED_COMMANDS
)
SHARED_FLAGS = frozenset({"debug", "discovery-srv", "endpoints", "help", "insecure-discovery"})
"""The global flags of v2 that v3 has too."""

_V2_SUBCOMMANDS = (["role", "remove"], ["user", "remove"])
_WITH_PEER_URLS = (["member", "add"], ["member", "update"])


def is_v2(argv: Sequence[str], env: Mapping[str, str]) -> bool:
    """Return whether a command line, excluding the program name, is for the v2 API."""
    if env.get(API_VARIABLE):
        return env[API_VARIABLE] == "2"
    words = list(argv)
    has_v2_flag = False
    # Skip v2's global flags. Any other flag stays in front, where it matches no v2 command.
    while words and (flag := flag_of(ROOT, flag_name(words[0]))):
        has_v2_flag |= flag.name not in SHARED_FLAGS
        takes_next_word = flag.takes_value and "=" not in words[0]
        del words[: 2 if takes_next_word else 1]
    if words[:1] == ["help"]:
        del words[0]
    if not words or ROOT.subcommand(words[0]) is None:
        return False
    if has_v2_flag or words[0] not in SHARED_COMMANDS or words[:2] in _V2_SUBCOMMANDS:
        return True
    return _has_v2_syntax(words)


def _has_v2_syntax(words: list[str]) -> bool:
    """Return whether a shared command is written as only v2 takes it.

    v3 has none of the flags of v2's commands, and takes a member's peer URLs only in a flag.
    """
    command = ROOT.subcommand(words[0])
    if command is not None and command.subcommands:
        command = command.subcommand(words[1]) if words[1:] else None
    if command is None:
        return False
    before_dashes = takewhile(lambda word: word != "--", words)
    flag_names = [name for name in map(flag_name, before_dashes) if name]
    if words[:2] in _WITH_PEER_URLS and not flag_names:
        return len(words) == 4 and "://" in words[3]  # as in `member add NAME URL`
    v2_flags = {flag_of(command, name) for name in flag_names} - {HELP}
    has_unknown_flag = None in v2_flags
    return bool(v2_flags) and not has_unknown_flag
