"""The cloud-config schema of coreos-cloudinit 1.14, with the keys of cloud-init that apply here.

Type names are the Go names that appear in its messages. The keys of a service section map to
environment variables. Two types are for cloud-init: `strings` is a string or a list of strings, and
an `any` value is left to the section's parser.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace


@dataclass(frozen=True, slots=True)
class Key:
    """The schema of one key."""

    type: str = "string"
    keys: Mapping[str, Key] = field(default_factory=dict)
    """The nested keys of a struct, or of each struct in a list."""
    variable: str = ""
    deprecated: str = ""
    """The deprecation message, if the key is deprecated."""
    supported: bool = False
    """The key is deprecated in Container Linux, but is supported here."""
    pattern: str = ""
    """A regular expression that the entire value must match."""
    default_on: bool = False
    """The service's default is true, so `false` is not omitted as it is for other keys."""


def _keys(text: str, prefix: str = "") -> dict[str, Key]:
    """Build keys from a whitespace-separated list of `name`, `name:type` or `name=VARIABLE`.

    The default environment variable is `prefix` followed by the uppercase name.
    """
    result = {}
    for word in text.split():
        name, _, kind = word.partition(":")
        name, _, variable = name.partition("=")
        if prefix and not variable:
            variable = prefix + name.upper()
        result[name] = Key(kind or "string", variable=variable)
    return result


def _deprecated(
    keys: Mapping[str, Key], reasons: Mapping[str, str], supported: bool = False
) -> dict[str, Key]:
    """Mark keys as deprecated. `reasons` maps each message to a list of key names."""
    messages = {name: reason for reason, names in reasons.items() for name in names.split()}
    return {
        name: replace(key, deprecated=messages[name], supported=supported)
        if name in messages
        else key
        for name, key in keys.items()
    }


ETCD = _deprecated(
    _keys(
        """addr advertise_client_urls bind_addr ca_file cert_file cluster_active_size:int
        cluster_remove_delay:float64 cluster_sync_interval:float64 cors data_dir discovery
        discovery_fallback discovery_srv discovery_proxy election_timeout:int
        force_new_cluster:bool graphite_host heartbeat_interval:int http_read_timeout:float64
        http_write_timeout:float64 initial_advertise_peer_urls initial_cluster
        initial_cluster_state initial_cluster_token key_file listen_client_urls listen_peer_urls
        max_result_buffer:int max_retry_attempts:int max_snapshots:int max_wals:int name peer_addr
        peer_bind_addr peer_ca_file peer_cert_file peer_election_timeout:int
        peer_heartbeat_interval:int peer_key_file peers peers_file proxy retry_interval:float64
        snapshot:bool snapshot_count=ETCD_SNAPSHOTCOUNT:int trace verbose:bool very_verbose:bool
        very_very_verbose:bool""",
        "ETCD_",
    ),
    {
        "etcd2 options no longer work for etcd": """advertise_client_urls discovery_fallback
        discovery_srv discovery_proxy election_timeout force_new_cluster heartbeat_interval
        initial_advertise_peer_urls initial_cluster initial_cluster_state initial_cluster_token
        listen_client_urls listen_peer_urls max_snapshots max_wals proxy"""
    },
    supported=True,
)

ETCD2 = _deprecated(
    _keys(
        """advertise_client_urls ca_file cert_file client_cert_auth:bool cors data_dir debug:bool
        discovery discovery_fallback discovery_srv discovery_proxy election_timeout:int
        enable_pprof:bool force_new_cluster:bool heartbeat_interval:int initial_advertise_peer_urls
        initial_cluster initial_cluster_state initial_cluster_token key_file listen_client_urls
        listen_peer_urls log_package_levels max_snapshots:int max_wals:int name peer_ca_file
        peer_cert_file peer_key_file peer_client_cert_auth:bool peer_trusted_ca_file proxy
        proxy_dial_timeout:int proxy_failure_wait:int proxy_read_timeout:int
        proxy_refresh_interval:int proxy_write_timeout:int snapshot_count:int
        strict_reconfig_check:bool trusted_ca_file wal_dir""",
        "ETCD_",
    ),
    {
        "ca_file obsoleted by trusted_ca_file and client_cert_auth": "ca_file",
        "peer_ca_file obsoleted peer_trusted_ca_file and peer_client_cert_auth": "peer_ca_file",
    },
)
ETCD2["proxy"] = replace(ETCD2["proxy"], pattern="on|off|readonly")
ETCD["enable_v2"] = ETCD2["enable_v2"] = Key("bool", variable="ETCD_ENABLE_V2", default_on=True)

FLEET = _keys(
    """agent_ttl authorized_keys_file disable_engine:bool engine_reconcile_interval:float64
    etcd_cafile etcd_certfile etcd_keyfile etcd_key_prefix etcd_request_timeout:float64
    etcd_servers etcd_username etcd_password metadata public_ip token_limit:int verbosity:int
    verify_units:bool""",
    "FLEET_",
)

FLANNEL = _keys(
    """etcd_endpoints etcd_cafile etcd_certfile etcd_keyfile etcd_prefix etcd_username
    etcd_password ip_masq subnet_file interface=FLANNELD_IFACE public_ip""",
    "FLANNELD_",
)

LOCKSMITH = _keys(
    """endpoint etcd_cafile etcd_certfile etcd_keyfile etcd_username etcd_password group
    window_start=LOCKSMITHD_REBOOT_WINDOW_START window_length=LOCKSMITHD_REBOOT_WINDOW_LENGTH""",
    "LOCKSMITHD_",
)
LOCKSMITH["window_start"] = replace(
    LOCKSMITH["window_start"],
    pattern=r"((?i:sun|mon|tue|wed|thu|fri|sat) )?0*([0-9]|1[0-9]|2[0-3]):0*([0-9]|[1-5][0-9])",
)
LOCKSMITH["window_length"] = replace(
    LOCKSMITH["window_length"], pattern=r"[-+]?([0-9]*(\.[0-9]*)?[a-z])+"
)

UPDATE = {
    "reboot_strategy": Key(variable="REBOOT_STRATEGY", pattern="etcd-lock|reboot|best-effort|off"),
    "group": Key(variable="GROUP"),
    "server": Key(variable="SERVER"),
    "rebuilders": Key(variable="UPDATE_REBUILDERS"),
}

OEM = _keys("id name version_id home_url bug_report_url")

COMMANDS = (
    "start",
    "stop",
    "restart",
    "reload",
    "try-restart",
    "reload-or-restart",
    "reload-or-try-restart",
)

UNIT = {
    **_keys("name mask:bool enable:bool runtime:bool content"),
    "command": Key(pattern="|".join(COMMANDS)),
    "drop_ins": Key("[]struct", _keys("name content")),
}

_NOT_SHIPPED = "is no longer shipped in Container Linux"

COREOS = {
    "etcd": Key("struct", ETCD, deprecated=f"etcd {_NOT_SHIPPED}", supported=True),
    "etcd2": Key("struct", ETCD2, deprecated=f"etcd2 {_NOT_SHIPPED}", supported=True),
    "flannel": Key("struct", FLANNEL),
    "fleet": Key("struct", FLEET, deprecated=f"fleet {_NOT_SHIPPED}", supported=True),
    "locksmith": Key("struct", LOCKSMITH),
    "oem": Key("struct", OEM),
    "update": Key("struct", UPDATE),
    "units": Key("[]struct", UNIT),
}

FILE = {
    **_keys("path content owner encoding permissions append:bool defer:bool"),
    "source": Key("struct", _keys("uri headers:any")),
}

USER = _deprecated(
    _keys(
        """name passwd ssh_authorized_keys:[]string coreos_ssh_import_github
        coreos_ssh_import_github_users:[]string coreos_ssh_import_url gecos homedir
        no_create_home:bool primary_group groups:any no_user_group:bool system:bool
        no_log_init:bool shell create_groups:bool doas:any expiredate hashed_passwd inactive:int
        lock_passwd:bool plain_text_passwd selinux_user snapuser ssh_import_id:strings
        ssh_redirect_user:bool sudo:strings uid:int"""
    ),
    {
        "trying to fetch from a remote endpoint introduces too many intermittent errors": """
        coreos_ssh_import_github coreos_ssh_import_github_users coreos_ssh_import_url"""
    },
)

CHPASSWD = {
    **_keys("expire:bool list:strings"),
    "users": Key("[]struct", _keys("name password type")),
}

CLOUD_CONFIG = {
    "ssh_authorized_keys": Key("[]string"),
    "coreos": Key("struct", COREOS),
    "write_files": Key("[]struct", FILE),
    "hostname": Key(),
    "manage_etc_hosts": Key(),
    "chpasswd": Key("struct", CHPASSWD),
    **_keys(
        """users:any user:any groups:any bootcmd:any runcmd:any password ssh_import_id:strings
        disable_root:bool ssh_pwauth:bool fqdn prefer_fqdn_over_hostname:bool preserve_hostname:bool
        package_update:bool package_upgrade:bool package_reboot_if_required:bool"""
    ),
}
