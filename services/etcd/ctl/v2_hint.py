"""Hints for v2 command lines that were read as v3, and failed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from services.etcd.ctl.api_version import V2_ONLY_COMMANDS
from services.etcd.ctl.command_table import GLOBAL
from services.etcd.ctl.v2.errors import CommandError
from services.etcd.ctl.v2.invocation import Invocation, flag_name, parse_invocation
from services.etcd.ctl.variables import API_VARIABLE
from services.lib.cli.flags import PFLAG, first_argument

_V3_EQUIVALENTS = {
    "cluster-health": "endpoint health --cluster",
    "ls": "get --prefix --keys-only",
    "mk": "put",
    "rm": "del",
    "set": "put",
    "update": "put",
}


def v2_hint(argv: Sequence[str], env: Mapping[str, str]) -> str:
    """Return advice for a command line that v3 rejects, or an empty string if it is not v2."""
    index = first_argument(argv, GLOBAL, PFLAG, greedy=True)
    word = "" if index is None else argv[index]
    if any(command.name == word for command in V2_ONLY_COMMANDS):
        advice = f"set {API_VARIABLE}=2"
        # Without the variable, a v2 command is read as v3 only after a global flag that v2 lacks.
        if not env.get(API_VARIABLE):
            advice = f"it takes the global flags that {API_VARIABLE}=2 etcdctl --help lists"
        if word in _V3_EQUIVALENTS:
            advice += f"; with the v3 API, use etcdctl {_V3_EQUIVALENTS[word]}"
        return f"this is a v2 command: {advice}"
    if _is_valid_v2(argv):
        return f"this command line is for the v2 API: set {API_VARIABLE}=2"
    return ""


def _is_valid_v2(argv: Sequence[str]) -> bool:
    try:
        parsed = parse_invocation(argv, {})
    except CommandError:
        return False
    # After the first argument, v2's parser treats an unknown flag as one more argument.
    return isinstance(parsed, Invocation) and not any(map(flag_name, parsed.args))
