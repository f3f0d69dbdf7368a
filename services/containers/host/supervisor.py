"""The shell script with which units start and stop their containers, and the files around it.

They are in /etc, like the units, so they outlast a rollback of the OS. The script reads each
container's settings from the file that `units.definition` writes.
"""

from __future__ import annotations

from collections.abc import Sequence

from services.containers.host import paths
from services.containers.host.files import write_all
from services.lib import proc
from services.lib.machine import podman

SCRIPT = paths.DEFINITIONS.parent / "gear-container.sh"
TARGET = "gear-containers.target"
_PARALLEL_CREATIONS = 8

_SCRIPT = r"""
# Usage: gear-container.sh start|stop|ended|create|remove|await NAME, or "hook" as an OCI hook.
set -f
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
export HOME=/root
verb=$1 name=$2
[ "$verb" != hook ] || name=$(sed -n 's/.*"gear\.container": *"\([^"]*\)".*/\1/p')
unit=ctr-$name.service run=/run/ctr-$name created=@CREATED@/$name
# $created has the checksum of the settings that the container was made from, its ID and secrets.
[ ! -e $created ] || read -r checksum id secrets <$created

is_alive() { [ -e $1 ] && kill -0 "$(cat $1)" 2>/dev/null; }
has_state() { [ "$(systemctl is-system-running)" = $1 ]; }

remove() {
    [ -z "$id" ] || podman rm --force --depend --volumes --ignore $id >/dev/null || return
    [ -z "$secrets" ] || podman secret rm $secrets >/dev/null 2>&1
    rm -f $created
    checksum= id=
}

# Replaces the container, unless it was made from the present settings and variables.
create() {
    ports=$(dns_ports)
    wanted=$({ echo $settings $ports; cat $variable_files; } | sha256sum)
    [ "${wanted%% *}" != "$checksum" ] || return 0
    remove || return
    # podman shows the name by which the image was asked for, but a tag may have moved.
    [ "$is_tag_current" = yes ] ||
        [ "$(podman image inspect --format '{{.Id}}' $image 2>/dev/null)" = $image_id ] ||
        image=sha256:$image_id
    create_secrets && id=$(podman_create) || return
    mkdir -p ${created%/*} && echo ${wanted%% *} $id $secret_names >$created &&
        sync $created ${created%/*}
}

# The container has a scope of its own, which gets the limits that the owner has given the unit.
pass_limits() {
    while read -r line; do cgroup=/sys/fs/cgroup${line##*:}; done </proc/self/cgroup
    memory=max quota=max
    [ ! -e $cgroup/memory.max ] || read -r memory <$cgroup/memory.max
    [ ! -e $cgroup/cpu.max ] || read -r quota period <$cgroup/cpu.max
    set --
    [ $memory = max ] || set -- MemoryMax=$memory
    [ $quota = max ] || set -- "$@" CPUQuota=$((quota * 100 / period))%
    [ $# = 0 ] || systemctl set-property --runtime libpod-$id.scope "$@"
}

launch() {
    # gear leaves this file when it has just checked the data, and has seen to the order.
    if [ -e $run.checked ]; then
        read -r is_tag_current <$run.checked
        rm -f $run.checked
    else
        [ -z "$after" ] || ! has_state starting ||
            for peer in $after; do timeout 180 sh "$0" await $peer; done
        check_data || return
    fi
    before_start && create || return
    touch $created
    podman_start && return
    [ -z "$secret_names" ] || { create_secrets && podman_start && return; }
    # `podman system prune` removes stopped containers, and a power cut may lose a new one's layer.
    podman container inspect --format= $id 2>&1 | grep -Eq 'no such container|not known' &&
        remove && create && podman_start
}

start() {
    rm -f $run.stopping
    if [ -e $run.adopted ] || { is_alive $run.pid && is_alive $run.conmon; }; then
        rm -f $run.adopted $run.checked
        before_start
        attach_links
    else
        launch || return
    fi
    for link in $boot_links; do [ -L $link ] || ln -s @UNITS@/$unit $link; done
    if is_alive $run.pid; then
        pass_limits
        after_start
    fi
    # systemd follows conmon, which exits with the container's status. If that is over already,
    # another process brings the status.
    if is_alive $run.pid; then
        cat $run.conmon >$run.main
    else
        (exit "$(podman wait $id)") &
        echo $! >$run.main
    fi
}

# systemd also runs this when the container has ended without it. $MAINPID is then empty.
stop() {
    [ -n "$MAINPID" ] || return 0
    : >$run.stopping
    podman stop --ignore ${id:-$container}
}

ended() {
    if [ -e $run.stopping ]; then
        rm -f $run.stopping $run.adopted $run.started $run.pid
        return
    fi
    state=$(podman container inspect --format '{{.State.Running}} {{.State.StoppedByUser}}' $id \
        2>/dev/null) || { podman container exists $id 2>/dev/null; [ $? != 1 ] || state=removed; }
    if [ -e $run.adopted ]; then
        : # `docker restart`
    elif [ "${state% *}" = true ]; then
        podman stop $id # conmon was killed.
    elif [ -e $run.started ] && { [ "$state" = "false true" ] || [ "$state" = removed ]; } &&
        ! has_state stopping; then
        # Somebody has stopped or removed the container. It stays so, also after a reboot.
        rm -f $boot_links
        systemctl stop --no-block $unit
        systemd-run --quiet --no-block --collect --property=After=$unit \
            sh -c "systemctl reset-failed $unit 2>/dev/null; true"
    fi
    rm -f $run.started
    is_alive $run.pid || rm -f $run.pid
    [ ! -e $run.adopted ] || systemctl start --no-block $unit
}

# After `docker start`, the unit takes charge of the container.
hook() {
    grep -qF /$unit /proc/self/cgroup && return
    : >$run.adopted
    systemctl start --no-block $unit || rm -f $run.adopted
}

await() {
    while is_alive $run.pid && ! probe >/dev/null 2>&1; do sleep 1; done
}

[ $verb = remove ] || [ $verb = hook ] || . @DEFINITIONS@/ctr-$name.sh
is_tag_current=$3
$verb && { [ $verb != start ] || : >$run.started; }
"""
_TARGET = """
[Unit]
Description=Scopes of gear's containers
"""
_SCOPES = f"""
# At shutdown, a container's scope must outlast the unit that stops the container.
[Unit]
Before={TARGET}
"""


def provide() -> bool:
    """Write the files that are missing or outdated, and return whether there were any."""
    places = {"CREATED": paths.CREATED, "UNITS": paths.UNITS, "DEFINITIONS": paths.DEFINITIONS}
    script = _SCRIPT
    for name, path in places.items():
        script = script.replace(f"@{name}@", str(path))
    scopes = paths.UNITS / "libpod-.scope.d/gear-containers.conf"
    return write_all({SCRIPT: script, paths.UNITS / TARGET: _TARGET, scopes: _SCOPES})


def create(names: Sequence[str], *, with_current_tag: Sequence[str] = ()) -> None:
    """Bring stopped containers into line with their files, all at once.

    A failure is left to the container's unit, which tries again at its start, and reports it.
    """

    from concurrent.futures import ThreadPoolExecutor  # It is slow to load.

    def create_one(name: str) -> None:
        _run("create", name, "yes" if name in with_current_tag else "no", check=False)

    with ThreadPoolExecutor(_PARALLEL_CREATIONS) as pool:
        list(pool.map(create_one, names))


def remove(name: str) -> None:
    """Remove a container from podman, with its secrets and the files outside its volumes."""
    if paths.real(paths.CREATED / name).exists():
        _run("remove", name, check=True)


def mark_checked(name: str, *, is_tag_current: bool = False) -> None:
    """Let a unit's next start skip the checks that the caller has just made."""
    paths.real(paths.checked_file(name)).write_text("yes\n" if is_tag_current else "no\n")


def _run(*words: str, check: bool) -> None:
    argv = ["sh", str(SCRIPT), *words]
    proc.run(argv, base=podman.system_environment(), check=check, timeout=podman.TIMEOUT_S)
