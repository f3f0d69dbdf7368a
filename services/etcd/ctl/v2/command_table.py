"""The table of all v2 commands and flags.

Names and defaults match etcdctl 3.4, and `import` takes the flags of etcdctl 2.3. A handler is
named as `module:function`, relative to `services.etcd.ctl.v2.commands`.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

Kind = Literal["bool", "string", "int", "duration", "list"]

DEFAULT_ENDPOINTS = "http://127.0.0.1:2379,http://127.0.0.1:4001"


class Flag(NamedTuple):
    """A flag. Its name and its alias both take one or two dashes."""

    name: str
    kind: Kind
    help: str
    alias: str = ""
    default: str = ""
    """The default, in command-line syntax."""


class Command(NamedTuple):
    """A command, or a group of subcommands. `usage` is the synopsis of the arguments."""

    name: str
    usage: str
    summary: str
    handler: str = ""
    flags: tuple[Flag, ...] = ()
    details: str = ""
    subcommands: tuple[Command, ...] = ()

    def subcommand(self, name: str) -> Command | None:
        """Return the subcommand with this name, if there is one."""
        return next((each for each in self.subcommands if each.name == name), None)

    def flag(self, name: str) -> Flag | None:
        """Return the flag with this name or alias, if there is one."""
        flags = (*self.flags, HELP) if name else ()
        return next((each for each in flags if name in (each.name, each.alias)), None)


HELP = Flag("help", "bool", "show this help", "h")

# fmt: off
_GLOBAL = (
    Flag("debug", "bool", "print a curl command for each request"),
    Flag("no-sync", "bool", "use the given endpoints, not those that the members advertise"),
    Flag("output", "string", "output format: simple, extended or json", "o", "simple"),
    Flag("discovery-srv", "string", "domain whose DNS SRV records list the endpoints", "D"),
    Flag("insecure-discovery", "bool", "accept non-TLS endpoints from DNS SRV records"),
    Flag("peers", "string", "an older name of --endpoints", "C"),
    Flag("endpoint", "string", "an older name of --endpoints"),
    Flag("endpoints", "string", f"comma-separated client URLs (default: {DEFAULT_ENDPOINTS})"),
    Flag("cert-file", "string", "TLS client certificate file (PEM)"),
    Flag("key-file", "string", "private key file for --cert-file (PEM)"),
    Flag("ca-file", "string", "CA bundle used to verify the server certificate (PEM)"),
    Flag("username", "string", "authenticate as USER[:PASSWORD]; prompts for a missing password",
         "u"),
    Flag("timeout", "duration", "time that each endpoint has to respond", default="2s"),
    Flag("total-timeout", "duration", "timeout of a request over all endpoints, except for watches",
         default="5s"),
    Flag("version", "bool", "print the etcdctl and API versions", "v"),
)

_TTL = Flag("ttl", "int", "seconds until the key or directory expires")
_SORT = Flag("sort", "bool", "sort the result by key")
_QUORUM = Flag("quorum", "bool", "confirm with a quorum that the result is current", "q")
_AFTER_INDEX = Flag("after-index", "int", "start with the first change after this index")
_WATCH_RECURSIVE = Flag("recursive", "bool", "also watch all keys below KEY", "r")
_ROLES = (Flag("roles", "list", "a role; repeat the flag for several roles"),)
_PERMISSION = (
    Flag("path", "string", "a key, or a prefix that ends in *"),
    Flag("read", "bool", "read access"),
    Flag("write", "bool", "write access"),
    Flag("readwrite", "bool", "read and write access", "rw"),
)
_VALUE = "If VALUE is omitted, it is read from stdin. Put -- before a VALUE that looks like a flag."

ROOT = Command("etcdctl", "", "A command-line client for the v2 API of etcd.", "", _GLOBAL, "", (
    Command("backup", "", "Copy a member's data into the data directory of a new cluster.",
            "backup:backup", (
        Flag("data-dir", "string", "data directory of the member, which may be running"),
        Flag("wal-dir", "string", "WAL directory of the member, if it is separate"),
        Flag("backup-dir", "string", "data directory to create"),
        Flag("backup-wal-dir", "string", "separate WAL directory to create"),
        Flag("with-v3", "bool", "no effect: a backup always contains the data of both APIs"),
    )),
    Command("cluster-health", "", "Check the health of every member.", "health:cluster_health",
            (Flag("forever", "bool", "check every 10 seconds until interrupted", "f"),)),
    Command("mk", "KEY [VALUE]", "Create a key that does not exist yet.", "keys:mk",
            (Flag("in-order", "bool", "create the next in-order key in the directory KEY"), _TTL),
            _VALUE),
    Command("mkdir", "KEY", "Create a directory that does not exist yet.", "keys:mkdir", (_TTL,)),
    Command("rm", "KEY", "Delete a key or a directory.", "keys:rm", (
        Flag("dir", "bool", "allow KEY to be an empty directory"),
        Flag("recursive", "bool", "allow KEY to be a directory, and delete its contents", "r"),
        Flag("with-value", "string", "delete the key only if it has this value"),
        Flag("with-index", "int", "delete the key only if it was last modified at this index"),
    )),
    Command("rmdir", "KEY", "Delete an empty directory or a key.", "keys:rmdir"),
    Command("get", "KEY", "Print the value of a key.", "keys:get", (_SORT, _QUORUM)),
    Command("ls", "[KEY]", "List a directory.", "keys:ls", (
        _SORT,
        Flag("recursive", "bool", "also list the contents of subdirectories", "r"),
        Flag("p", "bool", "append a slash to the names of directories"),
        _QUORUM,
    )),
    Command("set", "KEY [VALUE]", "Set the value of a key.", "keys:set_key", (
        _TTL,
        Flag("swap-with-value", "string", "set the key only if it has this value"),
        Flag("swap-with-index", "int", "set the key only if it was last modified at this index"),
    ), _VALUE),
    Command("setdir", "KEY", "Create a directory, replacing a key of that name.", "keys:setdir",
            (_TTL,)),
    Command("update", "KEY [VALUE]", "Set the value of an existing key.", "keys:update", (_TTL,),
            _VALUE),
    Command("updatedir", "KEY", "Set the TTL of an existing directory.", "keys:updatedir", (_TTL,)),
    Command("watch", "KEY", "Wait for a key to change, and print its value.", "watch:watch", (
        Flag("forever", "bool", "keep watching until interrupted", "f"),
        _AFTER_INDEX,
        _WATCH_RECURSIVE,
    )),
    Command("exec-watch", "KEY -- COMMAND [ARG…]", "Run a command whenever a key changes.",
            "watch:exec_watch", (_AFTER_INDEX, _WATCH_RECURSIVE),
            "COMMAND has ETCD_WATCH_ACTION, ETCD_WATCH_KEY, ETCD_WATCH_VALUE and "
            "ETCD_WATCH_MODIFIED_INDEX in its environment."),
    Command("import", "", "Import the v2 store of an upstream etcd.", "importing:import_snap", (
        Flag("snap", "string", "data directory, backup, snapshot file or JSON dump; - is stdin"),
        Flag("wal-dir", "string", "WAL directory of the source, if it is separate"),
        Flag("overwrite", "bool", "replace keys that exist with other data"),
        Flag("dry-run", "bool", "report what would be imported, and write nothing"),
        Flag("keys-only", "bool", "do not import users and roles"),
        Flag("hidden", "list", "no effect: hidden keys are always imported"),
        Flag("c", "int", "no effect: the number of concurrent writes is fixed"),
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
