"""The table of all etcdctl commands and flags.

The parser, the help text, the environment variables and shell completion are derived from this
table. Names, defaults and shorthands match etcd 3.5, with what 3.6 added. A `standalone` command
does not connect to etcd.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from services.lib.cli.commands import Command, in_package
from services.lib.cli.durations import parse_duration
from services.lib.cli.flags import Flag
from services.lib.text.gotext import parse_bool, parse_int

VERSION = "3.5.16"
API_VERSION = "3.5"
"""The etcd version whose command line and API are implemented."""

FORMATS = ("fields", "json", "protobuf", "simple", "table")


@dataclass(frozen=True, slots=True)
class Group:
    """A group of subcommands, such as `lease`. Every subcommand inherits the group's flags."""

    name: str
    summary: str
    flags: tuple[Flag, ...] = ()


def _bool(name: str, text: str, short: str = "", default: str = "") -> Flag:
    return Flag(name, text, parse_bool, default or False, short, alone="true")


def _string(name: str, text: str, default: str = "", short: str = "") -> Flag:
    return Flag(name, text, str, default, short)


def _int(name: str, text: str, default: str = "", *, signed: bool = True) -> Flag:
    return Flag(name, text, partial(parse_int, base=0, signed=signed), default or 0)


def _duration(name: str, text: str, default: str) -> Flag:
    return Flag(name, text, partial(parse_duration, negative=True), default)


def _items(text: str) -> tuple[str, ...]:
    return tuple(text.split(",")) if text else ()


HELP = _bool("help", "show this help", "h")

# fmt: off
GLOBAL = (
    Flag("endpoints", "comma-separated list of etcd endpoints", _items, "127.0.0.1:2379",
         repeated=True),
    _bool("debug", "print the effective settings and enable gRPC debug logging"),
    _string("write-out", f"output format: {', '.join(FORMATS)}", "simple", "w"),
    _bool("hex", "print keys, values and IDs in hexadecimal"),
    _duration("dial-timeout", "timeout for each connection attempt", "2s"),
    _duration("command-timeout", "timeout for short-running commands", "5s"),
    _duration("keepalive-time", "idle time before a keepalive ping is sent", "2s"),
    _duration("keepalive-timeout", "timeout for the reply to a keepalive ping", "6s"),
    _int("max-request-bytes", "largest request to send (default: no limit)", signed=False),
    _int("max-recv-bytes", "largest response to accept (default: no limit)", signed=False),
    _bool("insecure-transport", "connect without TLS, unless a TLS flag or https:// is given",
            default="true"),
    _bool("insecure-discovery", "accept non-TLS endpoints from DNS SRV records", default="true"),
    _bool("insecure-skip-tls-verify", "do not verify the server certificate (for testing only)"),
    _string("cert", "TLS client certificate file (PEM)"),
    _string("key", "private key file for --cert (PEM)"),
    _string("cacert", "CA bundle used to verify the server certificate (PEM)"),
    _string("user", "authenticate as USER[:PASSWORD]; prompts if no password is given"),
    _string("password", "password for --user"),
    _string("discovery-srv", "domain whose DNS SRV records list the endpoints", short="d"),
    _string("discovery-srv-name", "suffix to add to the service name in the SRV query"),
)

_CLUSTER = _bool("cluster", "use the endpoints of all cluster members instead of --endpoints")

GROUPS = (
    Group("alarm", "List and clear alarms."),
    Group("auth", "Enable, disable or check authentication."),
    Group("check", "Run load tests against a cluster."),
    Group("completion", "Print a shell completion script."),
    Group("downgrade", "Prepare a cluster for the previous minor version of etcd."),
    Group("endpoint", "Inspect individual endpoints.", (_CLUSTER,)),
    Group("lease", "Manage leases."),
    Group("member", "Manage cluster membership."),
    Group("role", "Manage roles and their permissions."),
    Group("snapshot", "Save, inspect and restore snapshots."),
    Group("user", "Manage users and their roles."),
)

_PREFIX = "select all keys with the prefix KEY"
_FROM_KEY = "select all keys greater than or equal to KEY, in byte order"
_CONSISTENCY = _string("consistency", "l (linearizable) or s (serializable, may be stale)", "l")
_LOAD = (
    _string("load", "workload size: s(mall), m(edium), l(arge), xl(arge)", "s"),
    _bool("auto-compact", "compact to the latest revision after the test"),
    _bool("auto-defrag", "defragment after the test"),
)
_ASK_PASSWORD = _bool(
    "interactive", "prompt for the password; if false, read it from stdin", default="true"
)

COMMANDS = in_package(
    "services.etcd.ctl.commands",
    Command("alarm disarm", "", "Clear all alarms.", "maintenance:alarm_disarm"),
    Command("alarm list", "", "List alarms.", "maintenance:alarm_list"),
    Command("auth disable", "", "Disable authentication.", "auth:disable"),
    Command("auth enable", "", "Enable authentication.", "auth:enable",
            details="The user root must exist. If it lacks the role root, that role is created "
            "and granted."),
    Command("auth status", "", "Show whether authentication is enabled.", "auth:status"),
    Command("check datascale", "", "Write many keys and measure the server's memory usage.",
            "check:datascale",
            (*_LOAD, _string("prefix", "prefix of the test keys", "/etcdctl-check-datascale/"))),
    Command("check perf", "", "Check throughput and latency under a 60-second write load.",
            "check:perf",
            (*_LOAD, _string("prefix", "prefix of the test keys", "/etcdctl-check-perf/"))),
    Command("compaction", "REVISION", "Discard the key history before a revision.",
            "maintenance:compaction",
            (_bool("physical", "wait until the old revisions are physically removed"),)),
    *(Command(f"completion {shell}", "", f"Print the completion script for {shell}.",
              "shell:completion", standalone=True)
      for shell in ("bash", "fish", "powershell", "zsh")),
    Command("defrag", "", "Defragment the storage of members to release disk space.",
            "maintenance:defrag",
            (_CLUSTER, _string("data-dir", "defragment the data directory of a stopped member"))),
    Command("del", "KEY [RANGE_END]", "Delete a key, or the key range [KEY, RANGE_END).",
            "kv:delete", (
        _bool("prefix", _PREFIX),
        _bool("prev-kv", "print the deleted key-value pairs"),
        _bool("from-key", _FROM_KEY),
        _bool("range", "do not print the warning that deleting up to RANGE_END otherwise prints"),
    )),
    Command("downgrade cancel", "", "Cancel a downgrade.", "maintenance:downgrade"),
    Command("downgrade enable", "VERSION", "Start a downgrade.", "maintenance:downgrade"),
    Command("downgrade validate", "VERSION", "Check whether a downgrade could start.",
            "maintenance:downgrade"),
    Command("elect", "NAME [PROPOSAL]", "Campaign in a leader election, or observe it.",
            "lock:elect", (_bool("listen", "observe the election without campaigning", "l"),)),
    Command("endpoint hashkv", "", "Print a hash of each endpoint's key-value history.",
            "endpoint:hashkv", (_int("rev", "hash up to this revision (default: the latest)"),)),
    Command("endpoint health", "", "Check the health of each endpoint.", "endpoint:health"),
    Command("endpoint status", "", "Show the status of each endpoint.", "endpoint:status",
            details="Columns of the simple format: endpoint, ID, version, database size, "
            "is leader, is learner, raft term, raft index, raft applied index, errors."),
    Command("get", "KEY [RANGE_END]", "Read a key, or the key range [KEY, RANGE_END).",
            "kv:get", (
        _CONSISTENCY,
        _string("order", "sort order: ASCEND or DESCEND"),
        _string("sort-by", "sort field: CREATE, KEY, MODIFY, VALUE or VERSION"),
        _int("limit", "maximum number of keys to return"),
        _bool("prefix", _PREFIX),
        _bool("from-key", _FROM_KEY),
        _int("rev", "read at this revision"),
        _int("min-create-rev", "omit keys that were created before this revision"),
        _int("max-create-rev", "omit keys that were created after this revision"),
        _int("min-mod-rev", "omit keys that were last modified before this revision"),
        _int("max-mod-rev", "omit keys that were last modified after this revision"),
        _bool("keys-only", "return only the keys, without values"),
        _bool("count-only", "return only the number of keys (requires --write-out=fields)"),
        _bool("print-value-only", "print only the values (requires --write-out=simple)"),
    )),
    Command("lease grant", "TTL", "Create a lease with a TTL in seconds.", "lease:grant"),
    Command("lease keep-alive", "LEASE", "Renew a lease until interrupted.",
            "lease:keep_alive", (_bool("once", "renew the lease once and exit"),)),
    Command("lease list", "", "List all leases.", "lease:leases"),
    Command("lease revoke", "LEASE", "Revoke a lease and delete its keys.", "lease:revoke"),
    Command("lease timetolive", "LEASE", "Show the remaining TTL of a lease.",
            "lease:time_to_live", (_bool("keys", "also list the keys attached to the lease"),)),
    Command("lock", "NAME [COMMAND [ARG…]]",
            "Hold a lock until interrupted, or while a command runs.", "lock:lock",
            (_int("ttl", "seconds until the lock is released if its holder dies", "10"),)),
    Command("make-mirror", "DESTINATION", "Continuously mirror keys to another cluster.",
            "make_mirror:make_mirror", (
        _string("prefix", "mirror only the keys with this prefix"),
        _int("rev", "mirror only the changes from this revision on, without the existing keys"),
        _int("max-txn-ops", "most changes per transaction at the destination", "128", signed=False),
        _string("dest-prefix", "replace --prefix with this prefix at the destination"),
        _bool("no-dest-prefix", "strip --prefix from the keys at the destination"),
        _string("dest-cert", "TLS client certificate file for the destination"),
        _string("dest-key", "private key file for --dest-cert"),
        _string("dest-cacert", "CA bundle used to verify the destination's certificate"),
        _bool("dest-insecure-transport", "like --insecure-transport, for the destination",
                default="true"),
        _string("dest-user", "USER[:PASSWORD] for the destination"),
        _string("dest-password", "password for --dest-user"),
    )),
    Command("member add", "NAME", "Add a member to the cluster, before starting it.",
            "member:add", (
        _string("peer-urls", "comma-separated peer URLs of the new member"),
        _bool("learner", "add the member as a non-voting learner"),
    )),
    Command("member list", "", "List all members.", "member:members", (_CONSISTENCY,),
            details="Columns of the simple format: ID, status, name, peer URLs, client URLs, "
            "is learner."),
    Command("member promote", "MEMBER", "Promote a learner to a voting member.",
            "member:promote"),
    Command("member remove", "MEMBER", "Remove a member from the cluster.", "member:remove"),
    Command("member update", "MEMBER", "Change the peer URLs of a member.",
            "member:update", (_string("peer-urls", "new peer URLs, comma-separated"),)),
    Command("move-leader", "MEMBER", "Transfer leadership to another member.",
            "maintenance:move_leader"),
    Command("put", "KEY [VALUE]", "Set the value of a key.", "kv:put", (
        _string("lease", "attach the key to the lease with this hexadecimal ID", "0"),
        _bool("prev-kv", "print the previous key-value pair"),
        _bool("ignore-value", "keep the key's current value"),
        _bool("ignore-lease", "keep the key's current lease"),
    ), details="If VALUE is omitted, it is read from stdin. Put -- before a VALUE that starts "
               "with a dash."),
    Command("role add", "ROLE", "Create a role.", "role:add"),
    Command("role delete", "ROLE", "Delete a role.", "role:delete"),
    Command("role get", "ROLE", "Show the permissions of a role.", "role:get"),
    Command("role grant-permission", "ROLE read|write|readwrite KEY [RANGE_END]",
            "Grant a role access to a key or key range.", "role:grant_permission",
            (_bool("prefix", _PREFIX), _bool("from-key", _FROM_KEY))),
    Command("role list", "", "List all roles.", "role:roles"),
    Command("role revoke-permission", "ROLE KEY [RANGE_END]",
            "Revoke a role's access to a key or key range.", "role:revoke_permission",
            (_bool("prefix", _PREFIX), _bool("from-key", _FROM_KEY))),
    Command("snapshot restore", "FILE", "Restore a snapshot into a new data directory.",
            "snapshot:restore", (
        _string("data-dir", "data directory to create (default: NAME.etcd)"),
        _string("wal-dir", "separate WAL directory (default: inside the data directory)"),
        _string("initial-cluster", "members of the restored cluster, as NAME=PEER_URL pairs",
              "default=http://localhost:2380"),
        _string("initial-cluster-token", "unique token of the restored cluster", "etcd-cluster"),
        _string("initial-advertise-peer-urls", "comma-separated peer URLs of this member",
              "http://localhost:2380"),
        _string("name", "name of this member", "default"),
        _bool("skip-hash-check", "skip the checksum check (needed for a copied database file)"),
        _int("bump-revision", "increase the latest revision by this amount", signed=False),
        _bool("mark-compacted", "mark all revisions before the bumped revision as compacted"),
    )),
    Command("snapshot save", "FILE", "Save a snapshot of one endpoint.", "snapshot:save"),
    Command("snapshot status", "FILE",
            "Show the hash, revision, key count and size of a snapshot.", "snapshot:status"),
    Command("txn", "", "Read a transaction from stdin and commit it.", "txn:txn",
            (_bool("interactive", "prompt for the comparisons and the requests", "i"),)),
    Command("user add", "USER[:PASSWORD]", "Create a user.", "user:add", (
        _ASK_PASSWORD,
        _string("new-user-password", "password of the new user"),
        _bool("no-password", "create a user that can authenticate only by client certificate"),
    )),
    Command("user delete", "USER", "Delete a user.", "user:delete"),
    Command("user get", "USER", "Show the roles of a user.", "user:get",
            (_bool("detail", "also show the permissions of each role"),)),
    Command("user grant-role", "USER ROLE", "Grant a role to a user.", "user:grant_role"),
    Command("user list", "", "List all users.", "user:users"),
    Command("user passwd", "USER", "Change the password of a user.", "user:passwd",
            (_ASK_PASSWORD,)),
    Command("user revoke-role", "USER ROLE", "Revoke a role from a user.", "user:revoke_role"),
    Command("version", "", "Print the etcdctl and API versions.", "shell:version", standalone=True),
    Command("watch", "[KEY [RANGE_END]] [-- COMMAND [ARG…]]",
            "Watch a key or key range and print its events.", "watch:watch", (
        _bool("interactive", "read watch and progress commands from stdin", "i"),
        _bool("prefix", _PREFIX),
        _int("rev", "start watching at this revision"),
        _bool("prev-kv", "also print the previous key-value pair of each event"),
        _bool("progress-notify", "periodically print the current revision while idle"),
    ), details="KEY and RANGE_END can come from ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END. "
               "COMMAND runs for each event, with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, "
               "ETCD_WATCH_KEY and ETCD_WATCH_VALUE in its environment."),
)
# fmt: on
