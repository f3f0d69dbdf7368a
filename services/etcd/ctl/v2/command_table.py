"""The table of all v2 commands and flags.

Names and defaults match etcdctl 3.4, and `import` takes the flags of etcdctl 2.3.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from services.lib.cli.commands import Command, in_package
from services.lib.cli.durations import parse_duration
from services.lib.cli.flags import Flag
from services.lib.text import gotext

DEFAULT_ENDPOINTS = "http://127.0.0.1:2379,http://127.0.0.1:4001"


def _converter(parse: Callable[[str], object]) -> Callable[[str], object]:
    """Return `parse` with the short reasons of Go's `flag` package."""

    def convert(text: str) -> object:
        try:
            return parse(text)
        except gotext.GoError as error:
            too_big = str(error).endswith(gotext.TOO_BIG)
            raise ValueError(gotext.TOO_BIG if too_big else "parse error") from None

    return convert


def _bool(name: str, text: str, alias: str = "") -> Flag:
    return Flag(name, text, _converter(gotext.parse_bool), False, alias, alone="true")


def _string(name: str, text: str, alias: str = "", default: str = "") -> Flag:
    return Flag(name, text, str, default, alias)


def _int(name: str, text: str) -> Flag:
    return Flag(name, text, _converter(partial(gotext.parse_int, base=0)), 0)


def _duration(name: str, text: str, default: str) -> Flag:
    return Flag(name, text, _converter(partial(parse_duration, negative=True)), default)


def _list(name: str, text: str) -> Flag:
    return Flag(name, text, repeated=True)


HELP = _bool("help", "show this help", "h")


def flag_of(command: Command, name: str) -> Flag | None:
    """Return a command's flag with this name or alias, if it has one."""
    flags = (*command.flags, HELP) if name else ()
    return next((flag for flag in flags if name in (flag.name, flag.short)), None)


# fmt: off
_GLOBAL = (
    _bool("debug", "print a curl command for each request"),
    _bool("no-sync", "use the given endpoints, not those that the members advertise"),
    _string("output", "output format: simple, extended or json", "o", "simple"),
    _string("discovery-srv", "domain whose DNS SRV records list the endpoints", "D"),
    _bool("insecure-discovery", "accept non-TLS endpoints from DNS SRV records"),
    _string("peers", "an older name of --endpoints", "C"),
    _string("endpoint", "an older name of --endpoints"),
    _string("endpoints", f"comma-separated client URLs (default: {DEFAULT_ENDPOINTS})"),
    _string("cert-file", "TLS client certificate file (PEM)"),
    _string("key-file", "private key file for --cert-file (PEM)"),
    _string("ca-file", "CA bundle used to verify the server certificate (PEM)"),
    _string("username", "authenticate as USER[:PASSWORD]; prompts for a missing password",
         "u"),
    _duration("timeout", "time that each endpoint has to respond", default="2s"),
    _duration("total-timeout", "timeout of a request over all endpoints, except for watches",
         default="5s"),
    _bool("version", "print the etcdctl and API versions", "v"),
)

_TTL = _int("ttl", "seconds until the key or directory expires")
_SORT = _bool("sort", "sort the result by key")
_QUORUM = _bool("quorum", "confirm with a quorum that the result is current", "q")
_AFTER_INDEX = _int("after-index", "start with the first change after this index")
_WATCH_RECURSIVE = _bool("recursive", "also watch all keys below KEY", "r")
_ROLES = (_list("roles", "a role; repeat the flag for several roles"),)
_PERMISSION = (
    _string("path", "a key, or a prefix that ends in *"),
    _bool("read", "read access"),
    _bool("write", "write access"),
    _bool("readwrite", "read and write access", "rw"),
)
_VALUE = "If VALUE is omitted, it is read from stdin. Put -- before a VALUE that looks like a flag."

_ROOT = Command("etcdctl", "", "A command-line client for the v2 API of etcd.", "", _GLOBAL, "", (
    Command("backup", "", "Copy a member's data into the data directory of a new cluster.",
            "backup:backup", (
        _string("data-dir", "data directory of the member, which may be running"),
        _string("wal-dir", "WAL directory of the member, if it is separate"),
        _string("backup-dir", "data directory to create"),
        _string("backup-wal-dir", "separate WAL directory to create"),
        _bool("with-v3", "no effect: a backup always contains the data of both APIs"),
    )),
    Command("cluster-health", "", "Check the health of every member.", "health:cluster_health",
            (_bool("forever", "check every 10 seconds until interrupted", "f"),)),
    Command("mk", "KEY [VALUE]", "Create a key that does not exist yet.", "keys:mk",
            (_bool("in-order", "create the next in-order key in the directory KEY"), _TTL),
            _VALUE),
    Command("mkdir", "KEY", "Create a directory that does not exist yet.", "keys:mkdir", (_TTL,)),
    Command("rm", "KEY", "Delete a key or a directory.", "keys:rm", (
        _bool("dir", "allow KEY to be an empty directory"),
        _bool("recursive", "allow KEY to be a directory, and delete its contents", "r"),
        _string("with-value", "delete the key only if it has this value"),
        _int("with-index", "delete the key only if it was last modified at this index"),
    )),
    Command("rmdir", "KEY", "Delete an empty directory or a key.", "keys:rmdir"),
    Command("get", "KEY", "Print the value of a key.", "keys:get", (_SORT, _QUORUM)),
    Command("ls", "[KEY]", "List a directory.", "keys:ls", (
        _SORT,
        _bool("recursive", "also list the contents of subdirectories", "r"),
        _bool("p", "append a slash to the names of directories"),
        _QUORUM,
    )),
    Command("set", "KEY [VALUE]", "Set the value of a key.", "keys:set_key", (
        _TTL,
        _string("swap-with-value", "set the key only if it has this value"),
        _int("swap-with-index", "set the key only if it was last modified at this index"),
    ), _VALUE),
    Command("setdir", "KEY", "Create a directory, replacing a key of that name.", "keys:setdir",
            (_TTL,)),
    Command("update", "KEY [VALUE]", "Set the value of an existing key.", "keys:update", (_TTL,),
            _VALUE),
    Command("updatedir", "KEY", "Set the TTL of an existing directory.", "keys:updatedir", (_TTL,)),
    Command("watch", "KEY", "Wait for a key to change, and print its value.", "watch:watch", (
        _bool("forever", "keep watching until interrupted", "f"),
        _AFTER_INDEX,
        _WATCH_RECURSIVE,
    )),
    Command("exec-watch", "KEY -- COMMAND [ARG…]", "Run a command whenever a key changes.",
            "watch:exec_watch", (_AFTER_INDEX, _WATCH_RECURSIVE),
            "COMMAND has ETCD_WATCH_ACTION, ETCD_WATCH_KEY, ETCD_WATCH_VALUE and "
            "ETCD_WATCH_MODIFIED_INDEX in its environment."),
    Command("import", "", "Import the v2 store of an upstream etcd.", "importing:import_snap", (
        _string("snap", "data directory, backup, snapshot file or JSON dump; - is stdin"),
        _string("wal-dir", "WAL directory of the source, if it is separate"),
        _bool("overwrite", "replace keys that exist with other data"),
        _bool("dry-run", "report what would be imported, and write nothing"),
        _bool("keys-only", "do not import users and roles"),
        _list("hidden", "no effect: hidden keys are always imported"),
        _int("c", "no effect: the number of concurrent writes is fixed"),
    )),
    Command("member", "", "Manage cluster membership.", subcommands=(
        Command("list", "", "List all members.", "member:list_members"),
        Command("add", "NAME PEER_URL", "Add a member, before starting it.", "member:add"),
        Command("remove", "ID", "Remove a member from the cluster.", "member:remove"),
        Command("update", "ID PEER_URLS", "Change the peer URLs of a member.", "member:update"),
    )),
    Command("user", "", "Manage users and their roles.", subcommands=(
        Command("add", "USER[:PASSWORD]", "Create a user.", "user:add"),
        Command("get", "USER", "Show the roles of a user.", "user:get"),
        Command("list", "", "List all users.", "user:list_users"),
        Command("remove", "USER", "Delete a user.", "user:remove"),
        Command("grant", "USER", "Grant roles to a user.", "user:grant", _ROLES),
        Command("revoke", "USER", "Revoke roles from a user.", "user:revoke", _ROLES),
        Command("passwd", "USER", "Change the password of a user.", "user:passwd"),
    )),
    Command("role", "", "Manage roles and their permissions.", subcommands=(
        Command("add", "ROLE", "Create a role.", "role:add"),
        Command("get", "ROLE", "Show the permissions of a role.", "role:get"),
        Command("list", "", "List all roles.", "role:list_roles"),
        Command("remove", "ROLE", "Delete a role.", "role:remove"),
        Command("grant", "ROLE", "Grant a role access to a path.", "role:grant", _PERMISSION),
        Command("revoke", "ROLE", "Revoke a role's access to a path.", "role:revoke", _PERMISSION),
    )),
    Command("auth", "", "Enable or disable authentication.", subcommands=(
        Command("enable", "", "Enable authentication.", "auth:enable"),
        Command("disable", "", "Disable authentication.", "auth:disable"),
    )),
))
# fmt: on
(ROOT,) = in_package("services.etcd.ctl.v2.commands", _ROOT)
