"""The web console's page "Container services", as an administrator uses it."""

from tests.console.session import Console
from tests.harness.scenario import expect

_MIB = 1 << 20
_IMAGE = "localhost/console-sleeper"
_SETUP = f"""\
set -e
tar -cC / bin lib lib64 usr/bin/sleep usr/lib64/ld-linux-x86-64.so.2 \\
  usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2 usr/lib/x86_64-linux-gnu/libc.so.6 |
  podman import --quiet --change 'CMD ["/usr/bin/sleep", "infinity"]' \\
    --change 'STOPSIGNAL 9' - {_IMAGE}
gear install {_IMAGE} sleeper --start
systemctl set-property ctr-sleeper.service MemoryMax=400M
podman run --detach --name plain --network none --memory 400m --cpus 0.5 {_IMAGE}"""
_CLEAN_UP = f"""\
systemctl revert ctr-sleeper.service
gear delete sleeper
podman rm --force --time 0 plain
podman rmi --force {_IMAGE}"""


def lower_memory_limit(console: Console) -> None:
    """Change the limits of a gear service and of a plain container, and restart both.

    The system needs the memory and CPU controllers of cgroup v2.
    """
    console.run(_SETUP)
    console.visit("/containers")
    set_limits(console, "sleeper", memory="128M", cpus="0.75")
    _check_limits(console, "ctr-sleeper", 128 * _MIB, 75_000)
    console.wait_for_text("#containers", "of 128\u00a0MiB")
    before = _process(console, "ctr-sleeper")
    press(console, "Restart sleeper")
    submit(console)
    expect(_process(console, "ctr-sleeper") != before, "the page did not restart the service")
    _check_limits(console, "ctr-sleeper", 128 * _MIB, 75_000)

    set_limits(console, "plain", memory="64M", cpus="none")
    _check_limits(console, "plain", 64 * _MIB, None)
    console.run("podman restart --time 0 plain")
    _check_limits(console, "plain", 64 * _MIB, None)
    set_limits(console, "plain", memory="none", cpus="none")
    _check_limits(console, "plain", None, None)
    console.run("podman restart --time 0 plain")
    _check_limits(console, "plain", None, None)
    console.run(_CLEAN_UP)


def set_limits(console: Console, name: str, *, memory: str, cpus: str) -> None:
    """Enter limits in the dialog of a service or a container."""
    press(console, f"Limits of {name}")
    console.type("#field-memory", memory)
    console.type("#field-cpus", cpus)
    submit(console)
    console.wait_for_text("#notices", f"Saved the limits of {name}")


def press(console: Console, name: str) -> None:
    """Press the button with an accessible name, as soon as it is enabled."""
    console.click(f'[aria-label="{name}"][aria-disabled="false"]')


def submit(console: Console) -> None:
    """Submit the open dialog, and wait until it has closed. It must show no error."""
    console.click("#dialog-submit")
    console.wait_for("!document.querySelector('dialog') || document.querySelector('.errors > *')")
    error = console.text("dialog .errors")
    expect(not error, f"the dialog says: {error}")


def _process(console: Console, container: str) -> int:
    return int(console.run(f"podman inspect --format '{{{{.State.Pid}}}}' {container}"))


def _check_limits(console: Console, container: str, memory: int | None, quota: int | None) -> None:
    """Compare the lowest limits on the path from a container's process to the root cgroup."""
    cgroup = console.run(f"cat /proc/{_process(console, container)}/cgroup").strip()
    parts = cgroup.removeprefix("0::/").split("/")
    levels = ["/".join(["/sys/fs/cgroup", *parts[: end + 1]]) for end in range(len(parts))]

    def lowest(name: str) -> int | None:
        text = console.run(f"cat {' '.join(f'{level}/{name}' for level in levels)} || true")
        values = [line.split()[0] for line in text.splitlines()]
        return min((int(value) for value in values if value.isdigit()), default=None)

    found = (lowest("memory.max"), lowest("cpu.max"))
    expect(found == (memory, quota), f"{container} has the limits {found}, not {(memory, quota)}")
