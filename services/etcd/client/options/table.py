"""The table of server flags, used for parsing, environment variables, the config file and help.

Names, defaults and meanings are the same as in etcd 3.5, with the flags that 3.6 added. A flag
that does not apply to this implementation is accepted and ignored, so that existing units work.
`--help` marks such flags. A flag for an unsupported feature that would be unsafe to ignore is
rejected unless it has its default value. A test keeps `server/flags.md` in sync with the table.
"""

# Long lines keep the table readable, with one option per line.
# ruff: noqa: E501
from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any
from urllib.parse import urlsplit

from services.etcd.client.errors import OptionError
from services.etcd.client.options.feature_gates import feature_gates
from services.etcd.urls import parse_urls
from services.lib.cli.durations import duration
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean, choice, integer, words


def urls(raw: str) -> tuple[str, ...]:
    """Parse comma-separated URLs, removing duplicates."""
    return tuple(sorted(set(parse_urls(raw.split(","))))) if raw else ()


def names(raw: str) -> frozenset[str]:
    """Parse a comma-separated set of strings."""
    return frozenset(words(raw))


def origins(raw: str) -> frozenset[str]:
    """Parse comma-separated CORS origins: URLs without a path, or `*`."""
    given = names(raw)
    for origin in given - {"*"}:
        parts = urlsplit(origin)
        if parts.scheme not in ("http", "https") or not parts.netloc or parts.path:
            raise ValueError(f"{origin} is not of the form http://host:port")
    return given


def json_object(raw: str) -> Mapping[str, Any]:
    """Parse a JSON object."""
    value = json.loads(raw)
    if not isinstance(value, dict):
        raise ValueError("expected a JSON object")
    return value


class SupportLevel(Enum):
    """The level of support for a flag. The value is the note in the help text."""

    FULL = ""
    IGNORED = "accepted but ignored"
    REFUSED = "not supported: only the default is accepted"


@dataclass(frozen=True, slots=True)
class Option:
    """The declaration of a flag."""

    name: str
    group: str
    default: str
    read: Callable[[str], Any]
    help: str
    support: SupportLevel = SupportLevel.FULL
    blank: bool = False
    """Whether an empty value selects the default."""
    blank_in_file: bool = False
    """Whether an empty value in a config file selects the default."""
    same_as: str = ""
    """The flag for which this one is another name."""

    @property
    def env(self) -> str:
        """The name of the environment variable for the flag."""
        return "ETCD_" + self.name.upper().replace("-", "_")

    @property
    def field(self) -> str:
        """The key in `ParsedFlags.values`: the flag name with underscores."""
        return self.name.replace("-", "_")

    @property
    def flag(self) -> Flag:
        """The declaration for the flag parser, which leaves the conversion to `value`."""
        return Flag(self.name, alone="true" if self.read is boolean else "", variable=self.env)

    def convert(self, raw: str) -> Any:
        """Parse a value. Raises ValueError."""
        return self.read(self.default if self.blank and not raw else raw)

    def value(self, raw: str, origin: str) -> Any:
        """Parse a value. `origin` names its source in error messages. Raises OptionError."""
        try:
            value = self.convert(raw)
        except ValueError as error:
            raise OptionError(f"invalid value {raw!r} for {origin}: {error}") from None
        if self.support is SupportLevel.REFUSED and value != self.read(self.default):
            raise OptionError(
                f"{origin} is not supported: {self.help}", f"remove the setting {self.name}"
            )
        return value


_IGNORED = SupportLevel.IGNORED
_REFUSED = SupportLevel.REFUSED

MEMBER = "Member"
CLUSTER = "Clustering"
PROXY = "Proxy"
SECURITY = "Security"
AUTH = "Auth"
MONITOR = "Profiling and Monitoring"
LOGGING = "Logging"
EXPERIMENTAL = "Experimental feature"
UNSAFE = "Unsafe feature"
SINCE_3_6 = "Names since etcd 3.6"

_STRICT_CERT_AUTH_HELP = (
    "Identify clients only by their certificate, on every API. A certificate whose name is not a"
    " user is refused. Until authentication is enabled, only root is admitted. Upstream etcd does"
    " not have this flag."
)

_O = Option

# fmt: off
_OPTIONS = (
    _O("name", MEMBER, "default", str, "Human-readable name of this member."),
    _O("data-dir", MEMBER, "", str, "Path to the data directory; defaults to ${name}.etcd."),
    _O("wal-dir", MEMBER, "", str, "Path to a dedicated WAL directory; defaults to member/wal in the data directory."),
    _O("snapshot-count", MEMBER, "100000", integer, "Number of applied entries after which a snapshot is taken, once the WAL has grown enough."),
    _O("heartbeat-interval", MEMBER, "100", integer, "Heartbeat interval in milliseconds."),
    _O("election-timeout", MEMBER, "1000", integer, "Election timeout in milliseconds."),
    _O("initial-election-tick-advance", MEMBER, "true", boolean, "Fast-forward the election ticks at startup for a faster first election.", _IGNORED),
    _O("listen-peer-urls", MEMBER, "http://localhost:2380", urls, "URLs to listen on for peer traffic.", blank=True),
    _O("listen-client-urls", MEMBER, "http://localhost:2379", urls, "URLs to listen on for client gRPC and HTTP traffic.", blank=True),
    _O("listen-client-http-urls", MEMBER, "", urls, "URLs to listen on for client HTTP traffic only; if set, --listen-client-urls serves only gRPC.", blank=True),
    _O("max-snapshots", MEMBER, "2", integer, "Maximum number of snapshot files to retain; 0 is unlimited."),
    _O("max-wals", MEMBER, "5", integer, "Maximum number of WAL files to retain; this server retains those that its snapshots need.", _IGNORED),
    _O("quota-backend-bytes", MEMBER, "0", integer, "Store size in bytes above which writes are rejected; 0 means 2 GiB."),
    _O("backend-bbolt-freelist-type", MEMBER, "map", choice("map", "array"), "Freelist type of the bbolt backend, which this server does not use.", _IGNORED, blank=True),
    _O("backend-batch-interval", MEMBER, "", str, "Commit interval of the bbolt backend, which this server does not use.", _IGNORED),
    _O("backend-batch-limit", MEMBER, "0", integer, "Operations per commit of the bbolt backend, which this server does not use.", _IGNORED),
    _O("max-txn-ops", MEMBER, "128", integer, "Maximum number of operations in a transaction."),
    _O("max-request-bytes", MEMBER, "1572864", integer, "Maximum size of a client request in bytes."),
    _O("max-concurrent-streams", MEMBER, "4294967295", integer, "Maximum number of concurrent streams per client connection."),
    _O("enable-grpc-gateway", MEMBER, "true", boolean, "Enable the gRPC gateway (JSON over HTTP)."),
    _O("grpc-keepalive-min-time", MEMBER, "5s", duration, "Minimum interval that a client must wait between keepalive pings."),
    _O("grpc-keepalive-interval", MEMBER, "2h", duration, "Idle time after which the server pings a client; 0 disables pings."),
    _O("grpc-keepalive-timeout", MEMBER, "20s", duration, "Time to wait for a ping response before closing the connection."),
    _O("socket-reuse-port", MEMBER, "false", boolean, "Set SO_REUSEPORT on listeners."),
    _O("socket-reuse-address", MEMBER, "false", boolean, "Set SO_REUSEADDR on listeners; this server always sets it.", _IGNORED),
    _O("raft-read-timeout", MEMBER, "5s", duration, "Read timeout of peer connections.", _IGNORED, blank_in_file=True),
    _O("raft-write-timeout", MEMBER, "5s", duration, "Write timeout of peer connections.", _IGNORED, blank_in_file=True),
    _O("feature-gates", MEMBER, "", feature_gates, "Comma-separated Name=true or Name=false pairs, as in etcd 3.6. InitialCorruptCheck and CompactHashCheck have an effect, and SetMemberLocalAddr is not supported."),

    _O("initial-advertise-peer-urls", CLUSTER, "http://localhost:2380", urls, "Peer URLs of this member to advertise to the rest of the cluster.", blank=True),
    _O("initial-cluster", CLUSTER, "", str, "Initial members for bootstrapping, as comma-separated name=URL pairs."),
    _O("initial-cluster-state", CLUSTER, "new", choice("new", "existing"), "'new' to create a cluster, 'existing' to join one.", blank_in_file=True),
    _O("initial-cluster-token", CLUSTER, "etcd-cluster", str, "Token that distinguishes clusters with the same initial members."),
    _O("advertise-client-urls", CLUSTER, "http://localhost:2379", urls, "Client URLs of this member to advertise to clients.", blank=True),
    _O("discovery", CLUSTER, "", str, "URL of the discovery service used to bootstrap the cluster."),
    _O("discovery-fallback", CLUSTER, "proxy", choice("exit", "proxy"), "What to do if discovery finds the cluster full: 'proxy' or 'exit'; with v3 discovery, the default is 'exit'.", blank_in_file=True),
    _O("discovery-proxy", CLUSTER, "", str, "HTTP proxy for requests to the discovery service."),
    _O("discovery-token", CLUSTER, "", str, "v3 discovery: the token of the cluster to bootstrap."),
    _O("discovery-endpoints", CLUSTER, "", names, "v3 discovery: comma-separated gRPC endpoints of the discovery service."),
    _O("discovery-dial-timeout", CLUSTER, "2s", duration, "v3 discovery: timeout for connecting."),
    _O("discovery-request-timeout", CLUSTER, "5s", duration, "v3 discovery: timeout of a request, in addition to the dial timeout."),
    _O("discovery-keepalive-time", CLUSTER, "2s", duration, "v3 discovery: idle time after which the service is pinged."),
    _O("discovery-keepalive-timeout", CLUSTER, "6s", duration, "v3 discovery: time to wait for the response to a ping."),
    _O("discovery-insecure-transport", CLUSTER, "true", boolean, "v3 discovery: use no TLS for endpoints without a scheme, unless a TLS flag is set."),
    _O("discovery-insecure-skip-tls-verify", CLUSTER, "false", boolean, "v3 discovery: accept any server certificate; for testing only."),
    _O("discovery-cert", CLUSTER, "", str, "v3 discovery: path to the client certificate."),
    _O("discovery-key", CLUSTER, "", str, "v3 discovery: path to the private key for --discovery-cert."),
    _O("discovery-cacert", CLUSTER, "", str, "v3 discovery: path to the CA bundle that verifies the service."),
    _O("discovery-user", CLUSTER, "", str, "v3 discovery: user name, or name:password."),
    _O("discovery-password", CLUSTER, "", str, "v3 discovery: password of --discovery-user."),
    _O("discovery-srv", CLUSTER, "", str, "DNS domain whose SRV records list the initial members."),
    _O("discovery-srv-name", CLUSTER, "", str, "Suffix of the SRV service name that is queried for --discovery-srv."),
    _O("strict-reconfig-check", CLUSTER, "true", boolean, "Reject membership changes that would cause quorum loss."),
    _O("pre-vote", CLUSTER, "true", boolean, "Enable the Raft pre-vote phase, so that a rejoining member does not disrupt the cluster."),
    _O("auto-compaction-retention", CLUSTER, "0", str, "History that auto-compaction retains: a duration (default unit: hours) or a number of revisions; 0 disables it.", blank=True),
    _O("auto-compaction-mode", CLUSTER, "periodic", choice("periodic", "revision"), "Interpret --auto-compaction-retention as a duration ('periodic') or a number of revisions ('revision').", blank=True),
    _O("enable-v2", CLUSTER, "false", boolean, "Serve the v2 API on the client URLs."),
    _O("v2-deprecation", CLUSTER, "not-yet", str, "Deprecation phase of the separate v2 store, which this server does not have.", _IGNORED, blank_in_file=True),

    _O("proxy", PROXY, "off", choice("off", "readonly", "on"), "Forward requests to a cluster instead of joining it: 'off', 'readonly' or 'on'.", blank_in_file=True),
    _O("proxy-failure-wait", PROXY, "5000", integer, "Milliseconds for which the proxy avoids a failed endpoint."),
    _O("proxy-refresh-interval", PROXY, "30000", integer, "Milliseconds between refreshes of the proxy's member list."),
    _O("proxy-dial-timeout", PROXY, "1000", integer, "Timeout for connecting to a member in milliseconds; 0 disables it."),
    _O("proxy-write-timeout", PROXY, "5000", integer, "Timeout for sending an HTTP request in milliseconds; 0 disables it."),
    _O("proxy-read-timeout", PROXY, "0", integer, "Timeout for each read of an HTTP response in milliseconds, which also ends idle watches; 0 disables it."),

    _O("cert-file", SECURITY, "", str, "Path to the TLS certificate for client connections."),
    _O("key-file", SECURITY, "", str, "Path to the private key for --cert-file."),
    _O("client-cert-auth", SECURITY, "false", boolean, "Enable client certificate authentication."),
    _O("strict-cert-auth", SECURITY, "false", boolean, _STRICT_CERT_AUTH_HELP),
    _O("strict-cert-auth-deferred", SECURITY, "false", boolean, "With --strict-cert-auth, admit every client until authentication is enabled, to secure an open cluster while it runs. Upstream etcd does not have this flag."),
    _O("client-cert-file", SECURITY, "", str, "Path to the certificate that a proxy presents to members; defaults to --cert-file."),
    _O("client-key-file", SECURITY, "", str, "Path to the private key for --client-cert-file."),
    _O("client-crl-file", SECURITY, "", str, "Path to the revocation list (CRL) for client certificates."),
    _O("client-cert-allowed-hostname", SECURITY, "", names, "Comma-separated host names allowed in client certificates."),
    _O("trusted-ca-file", SECURITY, "", str, "Path to the CA bundle for client certificates; if set, clients must present a certificate."),
    _O("auto-tls", SECURITY, "false", boolean, "Generate a self-signed certificate for client connections, unless --cert-file is set."),
    _O("peer-cert-file", SECURITY, "", str, "Path to the TLS certificate for peer connections."),
    _O("peer-key-file", SECURITY, "", str, "Path to the private key for --peer-cert-file."),
    _O("peer-client-cert-auth", SECURITY, "false", boolean, "Enable peer certificate authentication."),
    _O("peer-trusted-ca-file", SECURITY, "", str, "Path to the CA bundle for peer certificates; if set, peers must present a certificate."),
    _O("peer-cert-allowed-cn", SECURITY, "", names, "Comma-separated common names allowed in peer certificates."),
    _O("peer-cert-allowed-hostname", SECURITY, "", names, "Comma-separated host names allowed in peer certificates."),
    _O("peer-auto-tls", SECURITY, "false", boolean, "Generate a self-signed certificate for peer connections, unless --peer-cert-file is set."),
    _O("peer-client-cert-file", SECURITY, "", str, "Path to the certificate for outgoing peer connections; defaults to --peer-cert-file."),
    _O("peer-client-key-file", SECURITY, "", str, "Path to the private key for --peer-client-cert-file."),
    _O("self-signed-cert-validity", SECURITY, "1", integer, "Validity of generated self-signed certificates in years."),
    _O("peer-crl-file", SECURITY, "", str, "Path to the revocation list (CRL) for peer certificates."),
    _O("cipher-suites", SECURITY, "", str, "Comma-separated list of allowed TLS 1.2 cipher suites."),
    _O("cors", SECURITY, "*", origins, "Comma-separated origins allowed for CORS (cross-origin resource sharing); * allows all.", blank_in_file=True),
    _O("host-whitelist", SECURITY, "*", names, "Comma-separated host names allowed in HTTP requests without TLS; * allows all.", blank_in_file=True),
    _O("tls-min-version", SECURITY, "TLS1.2", choice("TLS1.2", "TLS1.3"), "Minimum TLS version: TLS1.2 or TLS1.3.", blank=True),
    _O("tls-max-version", SECURITY, "", choice("", "TLS1.2", "TLS1.3"), "Maximum TLS version: TLS1.2 or TLS1.3; empty means the highest supported."),

    _O("auth-token", AUTH, "simple", str, "Auth token type and options: simple, or jwt,pub-key=…,priv-key=…,sign-method=…."),
    _O("bcrypt-cost", AUTH, "10", integer, "bcrypt cost for hashing passwords, from 4 to 31."),
    _O("auth-token-ttl", AUTH, "300", integer, "Seconds after which an unused simple token expires."),

    _O("enable-pprof", MONITOR, "false", boolean, "Serve Go runtime profiles, which this server does not have.", _IGNORED),
    _O("metrics", MONITOR, "basic", choice("basic", "extensive"), "Level of detail for metrics: 'basic', or 'extensive' to add gRPC latency histograms.", blank=True),
    _O("listen-metrics-urls", MONITOR, "", urls, "URLs to listen on for /metrics and /health.", blank=True),

    _O("logger", LOGGING, "zap", choice("zap"), "Logger implementation; only 'zap' (structured logging) is available."),
    _O("log-outputs", LOGGING, "default", str, "Comma-separated log destinations: stdout, stderr or file paths."),
    _O("log-level", LOGGING, "info", choice("debug", "info", "warn", "error", "panic", "fatal"), "Minimum log level: debug, info, warn, error, panic or fatal.", blank=True),
    _O("log-format", LOGGING, "json", choice("json", "console"), "Log format: 'json' (one object per line) or 'console' (human-readable).", blank_in_file=True),
    _O("enable-log-rotation", LOGGING, "false", boolean, "Rotate the log file given in --log-outputs when it reaches its maximum size."),
    _O("log-rotation-config-json", LOGGING, '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}', json_object, "Log rotation settings: maxsize (MB), maxage (days), maxbackups (files), localtime (in file names), compress (gzip).", blank=True),

    _O("experimental-enable-distributed-tracing", EXPERIMENTAL, "false", boolean, "Enable distributed tracing.", _REFUSED),
    _O("experimental-distributed-tracing-address", EXPERIMENTAL, "localhost:4317", str, "Address of the tracing collector.", _IGNORED),
    _O("experimental-distributed-tracing-service-name", EXPERIMENTAL, "etcd", str, "Service name in traces.", _IGNORED),
    _O("experimental-distributed-tracing-instance-id", EXPERIMENTAL, "", str, "Instance ID in traces.", _IGNORED),
    _O("experimental-distributed-tracing-sampling-rate", EXPERIMENTAL, "0", integer, "Number of spans sampled per million.", _IGNORED),
    _O("experimental-initial-corrupt-check", EXPERIMENTAL, "false", boolean, "Check for data corruption by comparing hashes with peers before serving."),
    _O("experimental-corrupt-check-time", EXPERIMENTAL, "0s", duration, "Interval between the leader's corruption checks; 0s disables them."),
    _O("experimental-compact-hash-check-enabled", EXPERIMENTAL, "false", boolean, "Let the leader periodically compare the members' compaction hashes."),
    _O("experimental-compact-hash-check-time", EXPERIMENTAL, "1m", duration, "Interval between compaction hash checks."),
    _O("experimental-enable-v2v3", EXPERIMENTAL, "", str, "Prefix of the v3 keys that hold v2 data; with --enable-v2, this server always serves v2 from v3 keys, without a prefix.", _IGNORED),
    _O("experimental-enable-lease-checkpoint", EXPERIMENTAL, "false", boolean, "Preserve remaining lease TTLs across leader changes; this server always does.", _IGNORED),
    _O("experimental-enable-lease-checkpoint-persist", EXPERIMENTAL, "false", boolean, "Preserve remaining lease TTLs across restarts; this server always does.", _IGNORED),
    _O("experimental-compaction-batch-limit", EXPERIMENTAL, "1000", integer, "Maximum number of revisions deleted per compaction batch.", _IGNORED),
    _O("experimental-compaction-sleep-interval", EXPERIMENTAL, "10ms", duration, "Pause between compaction batches.", _IGNORED),
    _O("experimental-peer-skip-client-san-verification", EXPERIMENTAL, "false", boolean, "Skip verification of the SAN field in peers' client certificates.", _IGNORED, blank_in_file=True),
    _O("experimental-watch-progress-notify-interval", EXPERIMENTAL, "10m", duration, "Interval between progress notifications to idle watchers."),
    _O("experimental-downgrade-check-time", EXPERIMENTAL, "5s", duration, "Interval between downgrade status checks.", _IGNORED),
    _O("experimental-memory-mlock", EXPERIMENTAL, "false", boolean, "Lock the server's memory so that it is not swapped out.", _IGNORED),
    _O("experimental-warning-apply-duration", EXPERIMENTAL, "100ms", duration, "Log a warning if applying a batch of entries takes longer than this."),
    _O("experimental-warning-unary-request-duration", EXPERIMENTAL, "300ms", duration, "Log a warning if a request takes longer than this; this server warns of slow syncs and applies.", _IGNORED),
    _O("experimental-txn-mode-write-with-shared-buffer", EXPERIMENTAL, "true", boolean, "Use a shared buffer in the bbolt backend, which this server does not use.", _IGNORED),
    _O("experimental-bootstrap-defrag-threshold-megabytes", EXPERIMENTAL, "0", integer, "Startup defragmentation threshold of the bbolt backend, which this server does not use.", _IGNORED),
    _O("experimental-stop-grpc-service-on-defrag", EXPERIMENTAL, "false", boolean, "Stop serving during defragmentation; this server keeps serving.", _IGNORED),
    _O("experimental-snapshot-catchup-entries", EXPERIMENTAL, "0", integer, "Number of entries kept in memory for slow followers; 0 means 5000 entries or 32 MiB, whichever is more.", blank_in_file=True),
    _O("experimental-max-learners", EXPERIMENTAL, "1", integer, "Maximum number of learners in the cluster.", blank_in_file=True),

    _O("force-new-cluster", UNSAFE, "false", boolean, "Create a new single-member cluster from this member's data."),
    _O("unsafe-no-fsync", UNSAFE, "false", boolean, "Disable fsync; data is lost if the machine crashes."),
)
# fmt: on

_GRADUATED = """bootstrap-defrag-threshold-megabytes compact-hash-check-time compaction-batch-limit
    compaction-sleep-interval corrupt-check-time distributed-tracing-address
    distributed-tracing-instance-id distributed-tracing-sampling-rate
    distributed-tracing-service-name downgrade-check-time enable-distributed-tracing max-learners
    memory-mlock peer-skip-client-san-verification snapshot-catchup-entries warning-apply-duration
    warning-unary-request-duration watch-progress-notify-interval""".split()
"""The flags that lost the prefix `experimental-` in etcd 3.6."""

OPTIONS: tuple[Option, ...] = (
    *_OPTIONS,
    *(
        replace(option, name=name, group=SINCE_3_6, same_as=option.name)
        for name in _GRADUATED
        for option in _OPTIONS
        if option.name == f"experimental-{name}"
    ),
)

BY_NAME: Mapping[str, Option] = {option.name: option for option in OPTIONS}


def defaults() -> dict[str, Any]:
    """Return the default value of every option, by field name."""
    return {option.field: option.read(option.default) for option in OPTIONS}


def help_lines(options: Iterable[Option]) -> list[str]:
    """List options under the names of their groups, in the layout of upstream etcd's help."""
    lines = []
    group = ""
    for option in options:
        if option.group != group:
            group = option.group
            lines += ["", f"{group}:"]
        note = f" ({option.support.value})" if option.support.value else ""
        lines += [f"  --{option.name} '{option.default}'", f"    {option.help}{note}"]
    return lines
