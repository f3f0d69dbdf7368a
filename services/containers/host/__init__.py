"""The host that gear runs on: its directories, its systemd and its podman.

The parts, from top to bottom:

    conntrack     deletes entries of the kernel's connection tracking, through its netlink interface
    supervisor    the script with which units start and stop their containers
    mount_sources
                  creates the missing directories that containers write to
    storage       the directories and volumes that hold containers' data
    network       observes the host's ports, and the process and sockets of a running container
    network_support
                  the files that units need for their networks
    files         what gear needs on a host besides its own code
    disks         remembers the mount point of each directory that a container uses
    writers       finds what can write to a directory
    local_images  finds, pulls and keeps the images in this host's podman
    paths         where gear keeps its files
    queries       asks podman about images, networks and volumes only once during a deployment
    mounts        what the host's file systems can do, and where they are mounted
    systemd       starts, stops and observes units
"""

from __future__ import annotations

import sys

_IMAGE_PYTHON_PATH = "/usr/lib/strake/python/"


def is_image() -> bool:
    """Return whether this is the OS image's own gear, as opposed to an installed package."""
    return __file__.startswith(_IMAGE_PYTHON_PATH)


def gear_command() -> list[str]:
    """Return the words that run this gear from a unit or from sshd."""
    if is_image():
        return ["/usr/bin/gear"]
    return [sys.executable, "-P", "-m", "services.containers.cli"]
