"""The files that keep containers' networks working while gear does not run.

They are in /etc, like the units that use them, so they outlast a rollback of the OS.
"""

from __future__ import annotations

from pathlib import PurePosixPath

from services.containers.host import paths
from services.containers.host.files import write_all

SCRIPT = PurePosixPath("/etc/containers/gear-networks.sh")
SERVICE = "gear-networks.service"

HAIRPIN = (
    "for peer in $(nsenter -n -t $(cat $1) ip -o link show type veth | cut -d@ -f2 | cut -d: -f1);"
    " do ip link set dev $peer type bridge_slave hairpin on; done"
)
"""A script that lets the container with the PID file $1 reach its own published ports.

With br_netfilter, the bridge would drop those packets, because they leave through the port on which
they arrived. `ip` calls the host's end of a veth pair `ifINDEX`, and accepts that as a name.
"""
OWN_ADDRESSES = (
    "echo 127.0.0.1; ip -o -4 address show scope global | while read -r _ name _ address _;"
    " do case $name in podman* | docker* | cni*) ;; *) echo ${address%/*}; esac; done | sort -u"
)
"""A script that prints the host's IPv4 addresses, without those of its own resolvers."""
_SCRIPT = r"""
RULES=/run/gear-networks

# Applies the rules $2 of the bridge $1, and keeps them for "watch" and for nftables.service.
isolate() {
    mkdir -p $RULES && echo "$2" >"$RULES/.$1.$$" && mv "$RULES/.$1.$$" "$RULES/$1" && nft "$2"
}

hairpin() {
    @HAIRPIN@
}

hairpins() {
    for file in /run/ctr-*.pid; do
        [ ! -e "$file" ] || hairpin "$file"
    done
}

# Covers all containers, because a later check that finds podman's table takes it to be complete.
reload() {
    podman network reload --all
    hairpins
}

# "flush ruleset" also removes podman's rules for published ports and outgoing connections.
reconnect() {
    systemctl start podman-firewall.service 2>/dev/null || reload
}

# Restores the rules whenever their table is deleted, or nft reports that it has lost events.
watch() {
    nft monitor tables | while read -r event; do
        case $event in delete*gear_networks* | *ERROR*)
            cat $RULES/* | nft -f -
            # A flush during a reconnection leaves podman's table incomplete.
            { flock -n $RULES sh "$0" reconnect || flock $RULES sh "$0" reload; } >/dev/null &
        esac
    done
}

"$@"
"""
"""The text of `SCRIPT`. Its arguments name one of its functions, as in `sh SCRIPT watch`.

A container's unit calls `isolate` for each of its networks. `SERVICE` runs `watch`, which restores
the firewall rules after a command such as `nft flush ruleset`. If an earlier reconnection still
holds the lock, `watch` waits for it, and then reloads the networks of all containers.
"""
_SERVICE = f"""
[Unit]
Description=Firewall rules of gear's networks
After=network.target
StopWhenUnneeded=yes
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart=sh {SCRIPT} watch
Restart=always
RestartSec=1
"""
_SCOPES = f"""
# podman starts its DNS server with systemd-run. At shutdown, that must outlast the containers.
[Unit]
Before={SERVICE}
"""
_AFTER_RELOAD = f"""
# A reload gives each container a new network interface.
[Service]
ExecStartPost=-sh {SCRIPT} hairpins
"""
_FILES = {
    paths.UNITS / "podman-firewall.service.d/gear-networks.conf": _AFTER_RELOAD,
    SCRIPT: _SCRIPT.replace("@HAIRPIN@", HAIRPIN),
    paths.UNITS / SERVICE: _SERVICE,
    paths.UNITS / "run-.scope.d/gear-networks.conf": _SCOPES,
}


def provide() -> bool:
    """Write the files that are missing or outdated, and return whether there were any."""
    return write_all(_FILES)
