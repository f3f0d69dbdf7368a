"""The shell script that stays while a pod runs, so that no Python process has to.

It does what systemd did inside an rkt pod. The pod ends when all apps have exited, or when one has
failed, and then has that app's exit status. An app that a stop request ends has not failed.
"""

from __future__ import annotations

import shlex
from pathlib import Path

STOP_TIMEOUT_S = 90

_SCRIPT = r"""
declare -A app_of
result=0 stopping= timer= tick=

forward() { kill -s "$1" "${!app_of[@]}" 2>/dev/null; }
is_running() { kill -0 "$1" 2>/dev/null; }
is_starting() { [ "$(podman container inspect --format '{{.State.Status}}' "$1")" = initialized ]; }
stop() {
    # A container that is still starting would lose the signal, so wait until it runs.
    for name in "${apps[@]/#/$prefix-}"; do
        {
            while is_starting "$name" && is_running $$; do sleep 0.05; done
            podman kill --signal="$1" "$name"
        } >/dev/null 2>&1 {lock}<&- &
    done
    [ -z "$stopping" ] || return
    stopping=yes
    sleep "$timeout" >/dev/null 2>&1 {lock}<&- &
    timer=$!
}
for signal in TERM INT QUIT; do trap "stop $signal" $signal; done
for signal in HUP USR1 USR2; do trap "forward $signal" $signal; done

# podman forwards signals to the app. If this script is killed, podman gets SIGTERM.
for app in "${apps[@]}"; do
    setpriv --pdeathsig TERM podman start --attach --sig-proxy "${attach[@]}" "$prefix-$app" \
        <&0 {lock}<&- &
    app_of[$!]=$app
done

record() {
    echo "$2" >"$pod/status/${app_of[$1]}"
    unset "app_of[$1]"
    case $stopping:$2 in *:0 | yes:130 | yes:131 | yes:143) return ;; esac
    [ $result != 0 ] || result=$2
    [ -n "$stopping" ] || stop TERM
}
while [ ${#app_of[@]} != 0 ]; do
    for pid in "${!app_of[@]}"; do
        is_running "$pid" || { wait "$pid"; record "$pid" $?; continue 2; }
    done
    if [ -n "$timer" ] && ! is_running "$timer"; then
        timer=
        podman stop --time=0 "${containers[@]}" >/dev/null {lock}<&-
        continue
    fi
    # `wait -n` misses a process that ends just before it blocks. The tick ends such a wait.
    if ! is_running "$tick"; then
        sleep 3 >/dev/null 2>&1 {lock}<&- &
        tick=$!
    fi
    wait -n -p pid
    status=$?
    [ -z "${app_of[${pid:-0}]-}" ] || record "$pid" $status
done

trap '' TERM INT QUIT HUP
kill $timer $tick 2>/dev/null
# With KillMode=mixed, systemd would kill podman's own cleanup before it has released the ports.
{
    podman stop --ignore --time=0 "${containers[@]}"
    podman container cleanup "${containers[@]}" && : >"$pod/finished"
} >/dev/null 2>&1 {lock}<&-
exit $result
"""
"""The script, without the variables that `script` puts before it.

`app_of` maps the PID of each attached `podman start` to its app. `timer` is a `sleep` that begins
with the first stop request, and after which the apps are killed. The statuses 130, 131 and 143 mean
death by SIGINT, SIGQUIT and SIGTERM. `{lock}<&-` keeps a child from inheriting the pod's lock, with
which the pod would still count as running after the script has ended.
"""


def script(
    pod: Path, prefix: str, apps: list[str], containers: list[str], lock: int, interactive: bool
) -> str:
    """Return the script for bash 5.1 or later. `lock` is the descriptor that locks the pod."""
    settings = {
        "pod": shlex.quote(str(pod)),
        "prefix": shlex.quote(prefix),
        "apps": f"({shlex.join(apps)})",
        "containers": f"({shlex.join(containers)})",
        "attach": "(--interactive --detach-keys=)" if interactive else "()",
        "lock": lock,
        "timeout": STOP_TIMEOUT_S,
    }
    return "".join(f"{name}={value}\n" for name, value in settings.items()) + _SCRIPT
