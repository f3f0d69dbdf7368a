"""Leave a service behind that releases the lock under an OS release without `locksmithctl`.

Such a release does not read the reboot record. Before a downgrade, `downgrade_script` is thus
copied to /var, with a *plan* in JSON of what it has to undo, and enabled in /etc. If the older
release has `locksmithctl` after all, the script does not run, and `locksmith-release.service`
removes it. The last base (version of our sources) that needs this module is 2026-12-26.
"""

from __future__ import annotations

import json
from pathlib import Path

from services.lib import files
from services.update.locksmith import downgrade_script, reboot_record
from services.update.locksmith.errors import RebootPostponedError
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.reboot_record import RebootRecord
from services.update.locksmith.semaphore import holder_key, semaphore_key

UNITS = Path("/etc/systemd/system")
_NAME = "locksmith-release-once.service"
_UNIT = """\
[Unit]
Description=Release the reboot lock after a downgrade
ConditionPathExists=!/usr/bin/locksmithctl
StartLimitIntervalSec=0

[Service]
ExecStart=/usr/bin/python3 -I {script} {plan}
SuccessExitStatus=75
RestartForceExitStatus=75
RestartSec=15s
"""


def install(current: RebootRecord) -> None:
    """Install and enable the service. Raises RebootPostponedError."""
    link, unit, script, plan = _paths()
    try:
        files.write(script, Path(downgrade_script.__file__).read_bytes())
        files.write(plan, json.dumps(_plan(current)).encode(), mode=0o600)
        link.parent.mkdir(parents=True, exist_ok=True)
        files.write(unit, _UNIT.format(script=script, plan=plan).encode())
        link.unlink(missing_ok=True)
        link.symlink_to(unit)
        files.sync_directory(link.parent)
    except OSError as error:
        raise RebootPostponedError(
            f"{error.filename} cannot be written: {error.strerror}", command="df /var"
        ) from error


def remove() -> None:
    """Remove the service, if it is installed."""
    for path in _paths():
        if path.is_symlink() or path.exists():
            path.unlink()


def _paths() -> tuple[Path, Path, Path, Path]:
    state = reboot_record.PATH.parent
    link = UNITS / "multi-user.target.wants" / _NAME
    return link, UNITS / _NAME, state / "release-once.py", state / "release-once.json"


def _plan(current: RebootRecord) -> dict[str, object]:
    lock = current.lock
    plan: dict[str, object] = {
        "machine": current.machine,
        "cordoned": current.cordoned,
        "member": current.member,
        "files": [str(path) for path in (reboot_record.PATH, *_paths())],
    }
    if isinstance(lock, EtcdLock):
        connection = lock.connection
        variables = {
            "ENDPOINTS": ",".join(connection.endpoints),
            "CACERT": connection.ca_file,
            "CERT": connection.cert_file,
            "KEY": connection.key_file,
            "USER": connection.username and f"{connection.username}:{connection.password}",
            "INSECURE_SKIP_TLS_VERIFY": "true" if connection.skip_verify else "",
        }
        plan["etcd"] = {
            "environment": {f"ETCDCTL_{key}": text for key, text in variables.items() if text},
            "semaphore": semaphore_key(lock.group),
            "holder": holder_key(lock.group, current.machine),
            "token": current.token,
        }
    elif lock is not None:
        plan["fleet_lock"] = {"url": lock.endpoint("steady-state"), "body": lock.body()}
    return plan
