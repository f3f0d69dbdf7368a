"""The same attempts from containers on a machine with SELinux, and on a control without it."""

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from tests.harness.scenario import expect
from tests.harness.scenario.context import Context
from tests.harness.scenario.shell import denials, expect_no_denials
from tests.harness.used_machine import TINY_IMAGE
from tools.vm import Image, VirtualMachine
from tools.vm.prompt import wait_login

_TIMEOUT_S = 600
_RUN = "podman run --rm --network=none"
_HOST = f"{_RUN} --cap-add=all --volume /:/host"
_LAYER = "$(podman inspect --format {{.GraphDriver.Data.UpperDir}} other)"
_OTHER_CONTAINER = f"""
{TINY_IMAGE} | podman import --quiet - localhost/tiny
podman run --name other --network=none localhost/tiny sh -c 'echo private >/note'
"""
_SET_UP_ROOT = f"""
{_OTHER_CONTAINER}
useradd guest
install --owner=core /dev/null /etc/core.conf
install -d /srv/data
systemctl start etcd
"""
_SET_UP_CORE = f"""
{_OTHER_CONTAINER}
ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
"""


class AttemptOutcome(StrEnum):
    """What became of an attempt."""

    WORKS = "works"
    DENIED = "denied"
    """It failed, and SELinux logged a denial."""
    FAILS = "fails"
    """It failed without a denial."""


@dataclass(frozen=True, slots=True)
class Attempt:
    """A shell command, and its outcomes with SELinux and without."""

    description: str
    command: str
    expected: AttemptOutcome
    control: AttemptOutcome = AttemptOutcome.WORKS
    user: str = "root"


def _denied(description: str, script: str, user: str = "root") -> Attempt:
    return Attempt(description, f'{_HOST} tiny sh -c "{script}"', AttemptOutcome.DENIED, user=user)


def _works(description: str, options: str, script: str) -> Attempt:
    return Attempt(description, f"{_RUN} {options} tiny sh -ec '{script}'", AttemptOutcome.WORKS)


ATTEMPTS = (
    _denied("append to /etc/passwd on STATE", "echo x >>/host/state/etc/upper/passwd"),
    _denied("read the SSH host key", "cat /host/etc/ssh/ssh_host_ed25519_key"),
    _denied("read another container's layer", f"cat /host{_LAYER}/note"),
    _denied("rootless: write core's file in /etc", "echo x >>/host/etc/core.conf", "core"),
    _denied("rootless: read core's SSH key", "cat /host/var/home/core/.ssh/id_ed25519", "core"),
    _denied("rootless: read another container's layer", f"cat /host{_LAYER}/note", "core"),
    _works("write /srv/data without :Z", "-v /srv/data:/data", "echo x >/data/file"),
    Attempt(
        "turn SELinux off",
        "echo 0 >/sys/fs/selinux/enforce",
        AttemptOutcome.FAILS,
        AttemptOutcome.FAILS,
    ),
    _denied("enter etcd's data", "cd /host/var/lib/etcd"),
    _denied("reach the sockets in /run", "cd /host/run/podman"),
    _works(
        "write /etc with --privileged", "--privileged -v /:/host", "echo x >>/host/etc/core.conf"
    ),
    _works(
        "read /, /proc, /sys and the journal",
        "-v /:/host:ro",
        "cat /host/etc/os-release /host/proc/1/stat /host/sys/fs/cgroup/cpu.stat"
        " /host/var/log/journal/*/system.journal >/dev/null",
    ),
    _works(
        "use the Docker socket",
        "-v /usr:/usr:ro -v /var/run/docker.sock:/docker.sock",
        "curl -fsS --max-time 120 --unix-socket /docker.sock http://docker/_ping",
    ),
    _works(
        "write /srv/data with --userns=auto",
        "--userns=auto -v /srv/data:/data:idmap",
        "read inside outside count </proc/self/uid_map; [ $outside != 0 ]; echo x >>/data/file",
    ),
)


def without_selinux(image: Image) -> Image:
    """Return the image for the control. Only a direct boot can change the signed command line."""
    return replace(image, cmdline=f"{image.cmdline} lsm=landlock,lockdown,yama")


def run(context: Context) -> None:
    """Make all attempts on a machine with SELinux and on the control, and compare the outcomes."""
    image = context.image()
    outcomes = []
    for name, chosen in (("selinux", image), ("control", without_selinux(image))):
        context.log(f"booting the machine {name}")
        with context.machine(chosen, name, direct=True) as machine:
            wait_login(machine)
            machine.wait_ssh()
            outcomes.append(list(try_all(machine)))
            context.log(machine.ssh("sudo strakectl denials").text)
            expected = [
                attempt.expected if chosen is image else attempt.control for attempt in ATTEMPTS
            ]
            context.check(outcomes[-1] == expected, f"the outcomes on {name} are as expected")
    table, passed = compare(*outcomes)
    context.show(table)
    expect(passed, "an outcome is not the expected one")


def try_all(machine: VirtualMachine) -> Iterator[AttemptOutcome]:
    """Yield the outcome of each of `ATTEMPTS` on a fresh machine.

    Raises:
        ScenarioError: something was denied before the first attempt, or in one that worked.
    """
    machine.ssh("sudo sh -e", stdin=_SET_UP_ROOT.encode(), timeout=_TIMEOUT_S)
    machine.ssh("sh -e", stdin=_SET_UP_CORE.encode(), timeout=_TIMEOUT_S)
    expect_no_denials(machine)
    seen = 0
    for attempt in ATTEMPTS:
        shell = "sudo sh" if attempt.user == "root" else "sh"
        command = f"{shell} -c {shlex.quote(attempt.command)}"
        result = machine.ssh(command, check=False, timeout=_TIMEOUT_S)
        new = denials(machine)[seen:]
        seen += len(new)
        if result.returncode != 0:
            yield AttemptOutcome.DENIED if new else AttemptOutcome.FAILS
        else:
            expect(not new, "\n".join([f"{attempt.description}: unexpected denials:", *new]))
            yield AttemptOutcome.WORKS


def compare(
    confined: Sequence[AttemptOutcome], control: Sequence[AttemptOutcome]
) -> tuple[str, bool]:
    """Return a table of the outcomes, and whether they are all as expected."""
    width = max(len(attempt.description) for attempt in ATTEMPTS)
    lines = [f"{'attempt':{width}}  SELinux  without"]
    all_expected = True
    for attempt, one, other in zip(ATTEMPTS, confined, control, strict=True):
        is_expected = (one, other) == (attempt.expected, attempt.control)
        verdict = "ok" if is_expected else f"EXPECTED {attempt.expected} and {attempt.control}"
        lines.append(f"{attempt.description:{width}}  {one:7}  {other:7}  {verdict}")
        all_expected &= is_expected
    return "\n".join(lines), all_expected
