"""The shell script with which units start and stop their containers, and the files around it.

They are in /etc, like the units, so they outlast a rollback of the OS. The script reads each
container's settings from the file that `units.definition` writes.

While a change may still be undone, the container that it replaces is only renamed. If its settings
come back, so does that container, with its files. `settle` removes it when the change has ended.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from services.containers.host import paths
from services.containers.host.files import write_all
from services.lib import proc
from services.lib.machine import podman

SCRIPT = paths.DEFINITIONS.parent / "gear-container.sh"
TARGET = "gear-containers.target"
_PARALLEL_RUNS = 8
_ABANDONED_S = 60
"""A deployment that has not renewed its lease for this long is taken to have been killed."""

_SCRIPT = r"""
# Usage: gear-container.sh start|stop|ended|create|remove|settle|await NAME, or "hook" in OCI hooks.
set -f
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
export HOME=/root
verb=$1 name=$2
[ "$verb" != hook ] || name=$(sed -n 's/.*"gear\.container": *"\([^"]*\)".*/\1/p')
unit=ctr-$name.service run=/run/ctr-$name created=@CREATED@/$name replaced=@REPLACED@/$name
# $created has the checksum of the settings that the container was made from, its ID and secrets.
[ ! -e $created ] || read -r checksum id secrets <$created

is_alive() { [ -e $1 ] && kill -0 "$(cat $1)" 2>/dev/null; }
has_state() { [ "$(systemctl is-system-running)" = $1 ]; }

set_aside() {
    [ -e $run.undoable ] && [ ! -e $replaced ] && ! is_alive $run.pid &&
        mkdir -p ${replaced%/*} && ln $created $replaced || return
    podman rename $id gear-replaced-$name 2>/dev/null || { rm -f $replaced; return 1; }
}

remove() {
    [ -z "$id" ] || set_aside ||
        podman rm --force --depend --volumes --ignore $id >/dev/null || return
    [ -z "$secrets" ] || podman secret rm $secrets >/dev/null 2>&1
    rm -f $created
    checksum= id=
}

settle() {
    # After a power cut in `set_aside`, the container may still be the current one.
    if [ $replaced -ef $created ]; then
        podman rename $id $(sed -n 's/^container=//p' @DEFINITIONS@/ctr-$name.sh) 2>/dev/null
    fi
    podman rm --force --depend --volumes --ignore gear-replaced-$name >/dev/null && rm -f $replaced
}

bring_back() {
    [ -e $replaced ] && read -r old_checksum old_id _ <$replaced && [ $old_checksum = $wanted ] &&
        create_secrets && podman rename $old_id $container 2>/dev/null || return
    id=$old_id
    mv $replaced $created
}

# Replaces the container, unless it was made from the present settings and variables.
create() {
    ports=$(dns_ports)
    # podman refers to the owner of a container's network by its ID.
    owner_id=${owner:+$(podman container inspect --format '{{.Id}}' $owner 2>/dev/null)}
    wanted=$({ echo $settings $ports $owner_id; cat $variable_files; } | sha256sum)
    wanted=${wanted%% *}
    [ $wanted != "$checksum" ] || return 0
    remove || return
    ! bring_back || return 0
    # podman shows the name by which the image was asked for, but a tag may have moved.
    [ "$is_tag_current" = yes ] ||
        [ "$(podman image inspect --format '{{.Id}}' $image 2>/dev/null)" = $image_id ] ||
        image=sha256:$image_id
    create_secrets && id=$(podman_create) || return
    mkdir -p ${created%/*} && echo $wanted $id $secret_names >$created &&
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

# podman cannot stop a paused container.
halt() { podman stop --ignore $1 || { podman unpause $1 && podman stop $1; }; }

# systemd also runs this when the container has ended without it. $MAINPID is then empty.
stop() {
    [ -n "$MAINPID" ] || return 0
    : >$run.stopping
    halt ${id:-$container}
}

ended() {
    if [ -e $run.stopping ]; then
        rm -f $run.stopping $run.adopted $run.started $run.pid
        return
    fi
    state=$(podman container inspect --format '{{.State.Status}} {{.State.StoppedByUser}}' $id \
        2>/dev/null) || { podman container exists $id 2>/dev/null; [ $? != 1 ] || state=removed; }
    if [ -e $run.adopted ]; then
        : # `docker restart`
    elif [ "${state% *}" = running ] || [ "${state% *}" = paused ]; then
        halt $id # conmon was killed.
    elif [ -e $run.started ] && { [ "${state#* }" = true ] || [ "$state" = removed ]; } &&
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

case $verb in remove | settle | hook) ;; *) . @DEFINITIONS@/ctr-$name.sh ;; esac
is_tag_current=$3
$verb && { [ $verb != start ] || : >$run.started; }
"""
"""The text of `SCRIPT`. Each verb is one of its functions.

The variables and functions that it does not define, such as `$image` and `podman_create`, come from
the container's file of settings. It keeps a container's state in the files /run/ctr-NAME.SUFFIX:

    pid, conmon  the process IDs of the container and of conmon, podman's monitor for it
    main         the process ID that systemd follows
    checked      gear has just checked the data; see `mark_checked`
    undoable     a replaced container is to be set aside, and not removed
    adopted      podman has started the container outside its unit, which is to take charge of it
    started      the unit's start has succeeded
    stopping     the unit itself is stopping the container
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
    places = {
        "CREATED": paths.CREATED,
        "REPLACED": paths.REPLACED,
        "UNITS": paths.UNITS,
        "DEFINITIONS": paths.DEFINITIONS,
    }
    script = _SCRIPT
    for name, path in places.items():
        script = script.replace(f"@{name}@", str(path))
    scopes = paths.UNITS / "libpod-.scope.d/gear-containers.conf"
    return write_all({SCRIPT: script, paths.UNITS / TARGET: _TARGET, scopes: _SCOPES})


def create(names: Sequence[str], *, with_current_tag: Sequence[str] = ()) -> None:
    """Bring stopped containers into line with their files, all at once.

    A failure is left to the container's unit, which tries again at its start, and reports it.
    `with_current_tag` names the containers whose image tag is known to point to their image ID, so
    that the script need not ask podman.
    """

    def create_one(name: str) -> None:
        _run("create", name, "yes" if name in with_current_tag else "no", check=False)

    _together(create_one, names)


def remove(name: str) -> None:
    """Remove a container from podman, with its secrets and the files outside its volumes."""
    if not _is_in_deployment(name):
        settle([name])
    if paths.real(paths.CREATED / name).exists():
        _run("remove", name, check=True)


def expire(name: str) -> None:
    """Have a container replaced at its next start, even if its settings stay the same."""
    with suppress(FileNotFoundError):
        file = paths.real(paths.CREATED / name)
        _checksum, _, id_and_secrets = file.read_text().partition(" ")
        file.write_text(f"expired {id_and_secrets}")


def id_of(name: str) -> str:
    """Return podman's ID of a container, or "" if it has not been created."""
    with suppress(OSError, IndexError):
        # The file reads "CHECKSUM ID [SECRET...]".
        return paths.real(paths.CREATED / name).read_text().split()[1]
    return ""


@contextmanager
def undoable(name: str) -> Iterator[None]:
    """Keep a replaced container until the block ends, or until its deployment does."""
    if _is_in_deployment(name):
        yield
        return
    settle([name])
    paths.real(paths.undoable_file(name)).touch()
    try:
        yield
    finally:
        settle([name])


def keep_during(lease: Path, names: Collection[str]) -> None:
    """Keep the containers that a deployment replaces or deletes, as long as it has its lease.

    Each `undoable_file` becomes a symbolic link to the lease, so its time is the last renewal's.
    """
    settle(names)
    for name in names:
        paths.real(paths.undoable_file(name)).symlink_to(lease)


def kept_during(lease: Path) -> list[str]:
    """Return the names that `keep_during` has got with a lease."""
    return [
        name for name, file in _undoable().items() if file.is_symlink() and file.readlink() == lease
    ]


def abandoned() -> list[str]:
    """Return the containers that a killed command has not settled. The caller has gear's lock."""
    names = {*_undoable(), *(path.name for path in paths.real(paths.REPLACED).glob("*"))}
    return [name for name in sorted(names) if not _is_in_deployment(name)]


def _undoable() -> dict[str, Path]:
    pattern = paths.real(paths.undoable_file("*"))
    return {file.stem.removeprefix("ctr-"): file for file in pattern.parent.glob(pattern.name)}


def settle(names: Collection[str]) -> None:
    """Remove the containers that have been replaced, because no undo will need them."""
    for name in names:
        paths.real(paths.undoable_file(name)).unlink(missing_ok=True)
    if kept := [name for name in names if paths.real(paths.REPLACED / name).exists()]:
        _together(lambda name: _run("settle", name, check=False), kept)


def _is_in_deployment(name: str) -> bool:
    """Return whether a deployment that still renews its lease keeps a container."""
    link = paths.real(paths.undoable_file(name))
    with suppress(FileNotFoundError):
        return link.is_symlink() and time.time() - link.stat().st_mtime < _ABANDONED_S
    return False


def _together(function: Callable[[str], None], names: Sequence[str]) -> None:
    from concurrent.futures import ThreadPoolExecutor  # It is slow to load.

    with ThreadPoolExecutor(_PARALLEL_RUNS) as pool:
        list(pool.map(function, names))


def mark_checked(name: str, *, is_tag_current: bool = False) -> None:
    """Let a unit's next start skip the checks that the caller has just made."""
    paths.real(paths.checked_file(name)).write_text("yes\n" if is_tag_current else "no\n")


def _run(*words: str, check: bool) -> None:
    argv = ["sh", str(SCRIPT), *words]
    proc.run(argv, base=podman.system_environment(), check=check, timeout=podman.TIMEOUT_S)
