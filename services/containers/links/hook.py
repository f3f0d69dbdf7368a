"""The OCI hook that sets a container's links. It is a shell script, so that it starts quickly."""

SCRIPT = r"""#!/bin/sh
# Maintains the NAT rules for the links of containers. gear installs this file and replaces edits.
#
#   hook.sh create|started       the OCI hooks; they read the container's state from standard input
#   hook.sh attach ID PID LINKS  sets the links of a running container
#   hook.sh refresh              resolves all host names again; a timer runs it
#   hook.sh resolve HOST PORT    prints the addresses that a link's target has now
#
# LINKS is ADDRESS:PORT:HOST:PORT, repeated with "+" in between. The file $STATE/ID has a line with
# the container's process, its network namespace and LINKS. Then it has one line for each link with
# the address and port that it leads to, or "-" if its host has never been resolved.
set -euf
PATH=/usr/sbin:/usr/bin:/sbin:/bin
STATE=/run/gear-links
DEFINITIONS=/etc/containers/gear
TIMER=gear-links

# Runs a command in the container's network namespace, which is open as descriptor 3.
inside() { nsenter --net=/proc/self/fd/3 "$@"; }

# Prints an address at which the container reaches its host. A container with its own user namespace
# gets its interface and its gateway only after the first hook has run.
host_address() {
    {
        inside ip -4 route show default | sed -n 's/^default via \([0-9.]*\).*/\1/p'
        ip -4 -o address show up scope global | sed 's/.* inet \([0-9.]*\).*/\1/'
    } | sed -n 1p
}

# Prints every ADDRESS:PORT for a host and a port. Port 0 means that the host names an SRV record.
resolve() {
    if [ "$2" = 0 ]; then
        timeout 5 resolvectl -4 --legend=no service "$1" 2>/dev/null |
            sed -n '/\[priority=/{s/.*:\([0-9]*\) \[priority=.*/\1/;h;d}
                /^ *[0-9][0-9.]*\( .*\)\?$/{G;s/^ *\([0-9.]*\).*\n/\1:/p}'
    else
        case $1 in
        localhost) echo "127.0.0.1:$2" ;;
        *[!0-9.]*) timeout 5 getent ahostsv4 "$1" | sed -n "s/ *STREAM.*/:$2/p" ;;
        *) echo "$1:$2" ;;
        esac
    fi
}

# Prints where a link leads. It keeps its previous target while that is among the answers, or while
# there is no answer, so that neither round-robin DNS nor a DNS outage disturbs it.
target() {
    host=${1#*:*:}
    port=${host#*:}
    answers=$(resolve "${host%:*}" "$port")
    previous=$(printf '%s\n' "$before" | sed -n "s/^$1 //p")
    chosen=
    for answer in $answers; do
        case $answer in 127.* | 0.0.0.0:*) answer=$(host_address):${answer#*:} ;; esac
        case $answer in :*) continue ;; esac
        if [ -z "$chosen" ] || [ "$answer" = "$previous" ]; then chosen=$answer; fi
    done
    echo "${chosen:-${previous:--}}"
}

# Prints the rules for the lines of a state file. route_localnet lets connections to 127.0.0.0/8
# leave the container. It would also let neighbours in, which the chain "guard" prevents.
rules() {
    cat <<END
table ip gear_links
delete table ip gear_links
table ip gear_links {
    chain guard { type filter hook prerouting priority -300; iif != lo ip daddr 127.0.0.0/8 drop; }
    chain source { type nat hook postrouting priority 100; oif != lo ct status dnat masquerade; }
    chain links { type nat hook output priority -100; }
    chain unresolved { type filter hook output priority 0; }
}
END
    sed 1d | while IFS=': ' read -r address port _ _ to; do
        match="ip daddr $address tcp dport $port"
        case $to in
        -) echo "add rule ip gear_links unresolved $match ct state new reject with tcp reset" ;;
        *) echo "add rule ip gear_links links $match dnat to $to" ;;
        esac
    done
}

# Lets the container reach its own published ports. With br_netfilter, the bridge would drop those
# packets, because they leave through the port on which they arrived.
hairpin() {
    for peer in $(inside ip -o link show type veth | sed 's/^[^@]*@if\([0-9]*\):.*/\1/'); do
        name=$(ip -o link show | sed -n "s/^$peer: \([^@]*\)@.* master .*/\1/p")
        [ -z "$name" ] || ip link set dev "$name" type bridge_slave hairpin on || true
    done
}

# Brings the rules of container $1 up to date. $2 is its process, $3 its namespace, $4 its links.
update() {
    before=$(cat "$STATE/$1" 2>/dev/null || true)
    after=$(
        echo "$2 $3 $4"
        for link in $(echo "$4" | tr + ' '); do echo "$link $(target "$link")"; done
    )
    [ "$after" != "$before" ] || return 0
    printf '%s\n' "$after" | rules | inside nft -f -
    inside sh -c 'echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet'
    printf '%s\n' "$after" >"$STATE/.$1"
    mv "$STATE/.$1" "$STATE/$1"
    printf '%s\n' "$after" | sed 1d | grep -vxF "${before:--}" |
        sed "s/ -\$/ nothing, because its host is unknown/; s/ / leads to /" |
        sed "s/^/container $(printf %.12s "$1"): /" |
        systemd-cat --identifier=gear-links --priority=notice || true
}

# Succeeds if the target of one of the links can change: it is a name, or the host itself.
has_names() { echo "$1" | grep -Eq '[^0-9.:+]|:(127\.|0\.0\.0\.0)'; }

# Takes the lock of one container, so that a slow DNS server delays no other.
lock() {
    exec 4>"$STATE/.$1.lock"
    flock 4
}

attach() {
    mkdir -p "$STATE"
    exec 3<"/proc/$2/ns/net"
    namespace=$(readlink /proc/self/fd/3)
    if [ "$namespace" = "$(readlink /proc/self/ns/net)" ]; then
        echo "a container in the host's network cannot have links" >&2
        exit 1
    fi
    lock "$1"
    update "$1" "$2" "$namespace" "$3"
}

# The timer also removes the state of containers that have ended. It stops when no name is left.
start_timer() {
    lock timer
    systemctl --quiet --no-block start $TIMER.timer 2>/dev/null ||
        systemd-run --quiet --no-block --collect --unit=$TIMER \
            --description="Follow the host names of container links" \
            --on-active=5 --on-unit-inactive=5 --timer-property=AccuracySec=1 \
            --property=LogLevelMax=notice --service-type=oneshot /bin/sh "$0" refresh
}

refresh_one() {
    lock "$1"
    read -r pid namespace links <"$STATE/$1"
    if { command exec 3<"/proc/$pid/ns/net"; } 2>/dev/null &&
        [ "$(readlink /proc/self/fd/3)" = "$namespace" ]; then
        has_names "$links" || return 0
        update "$1" "$pid" "$namespace" "$links"
        [ "$after" = "$before" ] || hairpin
    else
        rm -f "$STATE/$1" "$STATE/.$1.lock"
    fi
}

refresh() {
    for id in $(ls "$STATE"); do refresh_one "$id" & done
    wait
    lock timer
    for id in $(ls "$STATE"); do
        read -r pid namespace links <"$STATE/$id"
        if has_names "$links"; then return; fi
    done
    systemctl stop $TIMER.timer
}

# Prints the value of key $1 in the container's state, if it matches the pattern $2.
field() { printf %s "$state" | grep -o "[{,]\"$1\":$2" | sed -n '1{s/^[^:]*://;s/"//g;p}'; }

case $1 in
create | started)
    state=$(tr -d ' \t\n')
    # An annotation cannot change, but the links of gear's own containers can.
    definition=$DEFINITIONS/ctr-$(field gear.container '"[A-Za-z0-9_.-]*"').sh
    links=$(sed -n 's/^links=//p' "$definition" 2>/dev/null || field gear.links '"[^"]*"')
    set -- "$1" "$(field id '"[0-9a-f]*"')" "$(field pid '[0-9]\+')" "$links"
    # A container that has ended already must not make the second hook fail.
    if [ "$1" = create ]; then attach "$2" "$3" "$4"; else sh "$0" attach "$2" "$3" "$4" || true; fi
    ;;
attach)
    attach "$2" "$3" "$4"
    hairpin
    start_timer
    ;;
refresh) refresh ;;
resolve) resolve "$2" "$3" ;;
esac
"""
