"""The accounts of containers and repositories, and their keys.

An account's home directory belongs to root. It holds the record of the keys, and the
authorized_keys file that is derived from it. Callers hold the lock of `lifecycle.store`.

Each key may run only `sudo gear ssh-session`, the *session*, which serves the login as root.
"""

from __future__ import annotations

import json
import pwd
import re
import shlex
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from services.containers.accounts import keys
from services.containers.api.errors import ApiError, Conflict, Invalid
from services.containers.host import gear_command, paths, systemd
from services.containers.host.files import provide
from services.containers.lifecycle import store
from services.lib import files, proc
from services.lib.errors import StrakeError

FORMAT = 1
HOMES = paths.STATE / "keys"
GROUP = "gear-ssh"
CONTAINER = "container"
REPOSITORY = "repository"
_PREFIXES = {CONTAINER: "ctr-", REPOSITORY: "git-"}
_MAX_ACCOUNT_LENGTH = 32
_RECORD = "keys.json"
_AUTHORIZED = ".ssh/authorized_keys"


class Target(NamedTuple):
    """A container or a repository."""

    kind: str
    name: str

    @property
    def account(self) -> str:
        return _PREFIXES[self.kind] + self.name

    @property
    def home(self) -> Path:
        return paths.real(HOMES / self.account)


class Grant(NamedTuple):
    key: keys.Key
    write: bool = False
    """Whether the key may push to the repository."""


def target_of(account: str) -> Target | None:
    for kind, prefix in _PREFIXES.items():
        if account.startswith(prefix) and "/" not in account:
            return Target(kind, account.removeprefix(prefix))
    return None


def targets() -> list[Target]:
    """Return everything that has keys."""
    return sorted(filter(None, (target_of(path.name) for path in paths.real(HOMES).glob("*"))))


def grants(target: Target) -> list[Grant]:
    """Return a target's keys. Raises Damaged."""
    path = target.home / _RECORD
    try:
        document = json.loads(path.read_bytes())
        if document["Format"] <= FORMAT:
            return [Grant(keys.parse(it["Key"], "")[0], it["Write"]) for it in document["Keys"]]
    except FileNotFoundError:
        return []
    except (ValueError, LookupError, TypeError, StrakeError) as error:
        raise store.Damaged(
            f"{path} is damaged", "use gear remove-keys --all, and add them again"
        ) from error
    raise store.Damaged(f"{path} was written by a newer gear", "update this host")


def check_account(target: Target) -> None:
    """Raise unless gear can create the target's account, or has created it."""
    if len(target.account) > _MAX_ACCOUNT_LENGTH:
        message = (
            f"the account name {target.account} is longer than {_MAX_ACCOUNT_LENGTH} characters"
        )
        raise Invalid(message, f"give the {target.kind} a shorter name")
    if _home_of(target.account) not in (None, target.home):
        message = f"the account {target.account} exists and is not gear's"
        raise Conflict(message, f"give the {target.kind} another name")


def save(target: Target, wanted: Sequence[Grant]) -> None:
    """Make these the target's keys. An account exists only while it has keys."""
    if not wanted:
        revoke(target)
        return
    is_new = not target.home.exists()
    try:
        _prepare_host()
        for directory in (HOMES, HOMES / target.account, HOMES / target.account / ".ssh"):
            paths.make_directory(directory)
            paths.real(directory).chmod(0o711)  # sshd reads the keys as the account's user.
        _create_account(target)
        files.write(target.home / _AUTHORIZED, _authorized(target, wanted), mode=0o644)
        # A key works only once the record has it, because the session checks.
        entries = [{"Key": str(key), "Write": write} for key, write in wanted]
        record = json.dumps({"Format": FORMAT, "Keys": entries}, indent=2)
        files.write(target.home / _RECORD, f"{record}\n".encode(), mode=0o600)
    except BaseException:
        if is_new:
            revoke(target)
        raise


def revoke(target: Target) -> None:
    """Remove a target's keys and its account, and end its sessions. This needs no free space."""
    if target.home.exists():
        shutil.rmtree(target.home)
        files.sync_directory(target.home.parent)
    if _home_of(target.account) == target.home:
        with suppress(proc.ProgramNotFound):
            proc.run(["loginctl", "terminate-user", target.account], check=False)
        # If the disk is full, the account stays without keys, until `gear clean` removes it.
        proc.run(["userdel", "--force", target.account], check=False)


def revoke_container(name: str) -> None:
    revoke(Target(CONTAINER, name))


def is_intact(target: Target) -> bool:
    """Return whether the account and authorized_keys are what the record says."""
    path = target.home / _AUTHORIZED
    expected = _authorized(target, grants(target))
    has_account = _home_of(target.account) == target.home
    return has_account and path.exists() and path.read_bytes() == expected


def accounts() -> list[Target]:
    """Return the targets whose accounts gear has created."""
    own = (user for user in pwd.getpwall() if Path(user.pw_dir) == paths.real(HOMES / user.pw_name))
    return sorted(filter(None, (target_of(user.pw_name) for user in own)))


def _session_command() -> list[str]:
    return [*gear_command(), "ssh-session"]


def _authorized(target: Target, wanted: Sequence[Grant]) -> bytes:
    command = shlex.join(["sudo", "-n", *_session_command()])
    lines = (key.authorized(command, terminal=target.kind == CONTAINER) for key, _ in wanted)
    return "".join(lines).encode()


def _home_of(account: str) -> Path | None:
    try:
        return Path(pwd.getpwnam(account).pw_dir)
    except KeyError:
        return None


def _prepare_host() -> None:
    for program, package in (("sshd", "openssh-server"), ("sudo", "sudo"), ("useradd", "passwd")):
        if not shutil.which(program, path=proc.FIXED_ENV["PATH"]):
            raise ApiError(f"ssh access needs {program}", f"install the package {package}")
    program = gear_command()[0]
    if not re.fullmatch(r"[\w./+-]+", program):
        raise ApiError(f"a sudoers file cannot name {program}", "install gear in a plainer path")
    # Write gear's missing files for sshd and sudo. Then restart sshd, if its test passes.
    if provide("ssh") and proc.run(["sshd", "-t"], check=False).returncode == 0:
        _restart_sshd()


def _restart_sshd() -> None:
    # A reload ends an sshd that was started by its socket. A restart ends no session.
    for unit in ("ssh.service", "sshd.service"):
        if systemd.running([unit]):
            systemd.restart(unit)
            break


def _create_account(target: Target) -> None:
    check_account(target)
    if _home_of(target.account) is None:
        proc.run(["groupadd", "--system", "--force", GROUP])
        # The password * matches nothing. Unlike the default, it does not make sshd refuse keys.
        options = ["--system", "--no-create-home", "--password=*", "--shell=/bin/sh"]
        # Lower IDs are for the accounts of the OS, also those of its later releases.
        options += ["--key=SYS_UID_MIN=500", "--key=SYS_UID_MAX=999"]
        names = [f"--gid={GROUP}", f"--home-dir={target.home}", f"--comment=gear {target.kind}"]
        proc.run(["useradd", *options, *names, target.account])
    # Ask sudo, as the account, whether it may run the session.
    as_account = ["setpriv", f"--reuid={target.account}", f"--regid={GROUP}", "--clear-groups"]
    allowed = proc.run([*as_account, "sudo", "-n", "-l", *_session_command()], check=False)
    if allowed.returncode:
        reason = " ".join(allowed.stderr.decode(errors="replace").split()) or "no rule allows it"
        raise ApiError(
            f"sudo does not let {target.account} run gear: {reason}",
            "check that /etc/sudoers includes /etc/sudoers.d, and that the file gear in it has the"
            f" command {shlex.join(_session_command())}",
        )
