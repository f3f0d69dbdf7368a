"""Explains a denial by the types in os/selinux/policy."""

from __future__ import annotations

import shlex
from dataclasses import dataclass

from services.selinux.audit import Denial, level_of, type_of

CONTAINER_TYPES = ("container_t", "container_init_t")
DAEMONS = {"etcd_t": "etcd.service", "update_t": "update-engine.service"}

_EXEMPT = "run the container with --security-opt label=disable or --privileged"
_TRUST = f"If you trust it with the whole machine, {_EXEMPT}."
_SHARE = "If the file or directory is meant for the container, mount just that, with the option :z."
_READ_ONLY = f"Keep the container's data elsewhere, such as in /srv. {_SHARE} {_TRUST}"
_COPY = f"Give the container a copy, or a podman secret. {_TRUST}"


@dataclass(frozen=True, slots=True)
class Advice:
    """Why something was denied, and what to do if it should be allowed."""

    why: str
    fix: str


_PARENT = Advice(
    "Containers cannot change this directory itself, because it leads to the system's files.",
    f"Create a directory in it on the host, and mount that. {_TRUST}",
)
_PROGRAMS = Advice(
    "The system's programs, including /usr/local and extensions, are read-only for containers.",
    _READ_ONLY,
)
_SETTINGS = Advice("The system's settings in /etc are read-only for containers.", _READ_ONLY)
_KERNEL = Advice("The kernel's settings are read-only for containers.", _TRUST)
_HOST_PROCESS = Advice(
    "Containers can list the host's processes, but cannot signal them or look into them.",
    "Run a monitoring agent with --pid=host, which also exempts it from SELinux.",
)
_BY_TARGET = {
    "etc_t": _SETTINGS,
    "update_etc_t": _SETTINGS,
    "usr_t": _PROGRAMS,
    "usr_local_t": _PARENT,
    "state_t": _PARENT,
    "var_t": _PARENT,
    "var_lib_t": _PARENT,
    "var_log_t": _PARENT,
    "media_t": _PARENT,
    "home_root_t": _PARENT,
    "home_t": _PARENT,
    "home_local_t": _PARENT,
    "journal_t": Advice(
        "The journal is read-only for containers.",
        "Log to standard output, or mount /run/systemd/journal/socket.",
    ),
    "run_t": Advice(
        "Containers cannot enter /run, whose sockets control the machine.",
        "Mount the socket or directory that it needs by name, such as /run/docker.sock.",
    ),
    "boot_t": Advice(
        "Containers cannot access /boot, /oem and other FAT file systems.",
        f"Mount a FAT disk of your own with -o context=system_u:object_r:data_t:s0. {_TRUST}",
    ),
    "container_var_lib_t": Advice(
        "Containers cannot enter the storage of a container engine.",
        f"Mount a volume by its name, and read logs from the journal or the API. {_TRUST}",
    ),
    "rkt_var_lib_t": Advice("Containers cannot enter the storage of rkt.", _TRUST),
    "etcd_var_lib_t": Advice(
        "Containers cannot access etcd's data.",
        "Use etcd's API. If etcd itself runs in the container, mount the directory with :z.",
    ),
    "secret_t": Advice("Containers cannot access the system's credentials and state.", _COPY),
    "ssh_home_t": Advice("Containers cannot access ~/.ssh.", f"{_SHARE} {_COPY}"),
    "sshd_key_t": Advice("Containers cannot access /etc/ssh, which holds the host keys.", _COPY),
    "update_var_lib_t": Advice("Containers cannot access the update agent's files.", _TRUST),
    "cgroup_t": Advice(
        "Only a container that runs systemd may change cgroups.",
        f"Pass --systemd=always to podman. {_TRUST}",
    ),
    "proc_t": _KERNEL,
    "security_t": _KERNEL,
    "sysfs_t": _KERNEL,
    "device_t": Advice("Containers cannot add to or change the host's /dev.", _TRUST),
    "devpts_t": Advice(
        "Containers cannot open the host's terminals.", "Pass --tty to give it one of its own."
    ),
    "host_t": _HOST_PROCESS,
    "spc_t": _HOST_PROCESS,
    **dict.fromkeys(DAEMONS, _HOST_PROCESS),
}
_ORIGINS = {
    **dict.fromkeys(("etc_t", "update_etc_t"), "/etc"),
    **dict.fromkeys(("usr_t", "usr_local_t"), "/usr or /usr/local"),
    **dict.fromkeys(("secret_t", "update_var_lib_t"), "the system's secrets and state"),
    **dict.fromkeys(("var_t", "var_lib_t", "rkt_var_lib_t"), "a directory of the system in /var"),
    "boot_t": "/boot",
    "etcd_var_lib_t": "etcd's data",
    "journal_t": "the journal",
    "ssh_home_t": "~/.ssh",
    "sshd_key_t": "/etc/ssh",
}
"""Where a file with each type has come from, if it turns up among the owner's data."""
_KERNEL_CLASSES = ("bpf", "filesystem", "key", "memprotect", "perf_event", "security", "system")


def explain(denial: Denial, data_path: str = "") -> Advice:
    """Return the reason for a denial, and the ways to allow the access.

    `data_path` is the target's path, if that is a place for the owner's data.
    """
    source = type_of(denial.source)
    target = type_of(denial.target)
    if data_path and target in _ORIGINS:
        return Advice(
            f"It has kept the label of {_ORIGINS[target]}, from where it was moved or copied.",
            "Give it the label of data, and likewise the directory that it came with: "
            f"sudo chcon -R system_u:object_r:data_t:s0 {_quoted(data_path)}",
        )
    if source in DAEMONS:
        return Advice(
            f"{DAEMONS[source]} is confined, and this access to {target} is not part of its work.",
            "If you moved one of its files here, label it: sudo chcon -R -t data_t PATH. To lift "
            "the confinement, set SELinuxContext= to nothing in a drop-in of the unit.",
        )
    if source in CONTAINER_TYPES:
        if denial.kind in _KERNEL_CLASSES:
            return Advice(f"Containers cannot use this kernel interface ({denial.kind}).", _TRUST)
        # Each container has a level of its own, such as s0:c1,c2. Whatever is shared has s0.
        if level_of(denial.target) not in ("s0", level_of(denial.source)):
            return _other_container(target)
        if target in _BY_TARGET:
            return _BY_TARGET[target]
    return Advice(f"The policy does not allow {source} this access to {target}.", _TRUST)


def _quoted(path: str) -> str:
    """Quote a path for a shell. A container chooses it, so an unprintable one is left out."""
    return shlex.quote(path) if path.isprintable() else "PATH"


def _other_container(target: str) -> Advice:
    if target in CONTAINER_TYPES:
        return Advice(
            "The process belongs to another container.",
            "Put both containers into one pod, or run a monitoring agent with --pid=host.",
        )
    return Advice(
        "The file is private to another container, which may no longer exist.",
        "If the containers share a directory, mount it with :z in all of them, not with :Z.",
    )
