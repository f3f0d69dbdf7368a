"""Run one or more Strake systems on a private network, for tests and experiments.

    with Lab(backend) as lab:
        one, two = lab.start("one"), lab.start("two")
        one.run(f"ping -c 1 {two.address}")

Two backends offer the same interface. `ContainerBackend` runs the root file system in Linux
namespaces with systemd as PID 1, and boots in seconds. It needs cgroup v2, and root or subordinate
IDs. `VmBackend` boots the image in virtual machines.

The parts, from top to bottom:

    mode             which backend this host and user get
    machine          the VM backend
    container        the container backend
    lab              `Lab`, `System` and the backend protocol
    cgroups          creates and removes a container's cgroup
    inotify          makes labs take turns within the user's limit of inotify instances
    switch           the userspace Ethernet switch that connects the systems
    enter            the helper process that sets up a container and becomes its PID 1
    subordinate_ids  maps the IDs of an ordinary user
    errors           the error types
"""

from tools.lab.container import ContainerBackend
from tools.lab.errors import LabError, NotAllowed
from tools.lab.lab import Backend, ByName, Lab, SwitchPort, System
from tools.lab.machine import VmBackend

__all__ = [
    "Backend",
    "ByName",
    "ContainerBackend",
    "Lab",
    "LabError",
    "NotAllowed",
    "SwitchPort",
    "System",
    "VmBackend",
]
