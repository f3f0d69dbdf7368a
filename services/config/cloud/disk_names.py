"""Prints the udev properties that name a cloud's NVMe disk. 66-cloud-disks.rules runs it.

    python3 -m services.config.cloud.disk_names /dev/nvme1n1

The kernel numbers NVMe disks in the order in which they respond. The name that the user chose is in
the vendor-specific part of the response to the NVMe Identify command. udev passes the disk's model
and namespace ID as ID_MODEL and ID_NSID.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
import struct
import sys
from array import array
from collections.abc import Callable, Iterator
from functools import partial

Identify = Callable[[int], bytes]
"""Returns the Identify data of a namespace, or that of the controller for the ID 0."""

_ADMIN_COMMAND = 0xC0484E41  # NVME_IOCTL_ADMIN_CMD
_COMMAND = struct.Struct("=B3xI16xQ4xII28x")
"""struct nvme_admin_cmd, with the fields opcode, nsid, addr, data_len and cdw10."""
_IDENTIFY = 0x06
_ABOUT_NAMESPACE = 0
_ABOUT_CONTROLLER = 1
_IDENTIFY_BYTES = 4096
_CONTROLLER_VENDOR_DATA = 3072
_NAMESPACE_VENDOR_DATA = 384
"""These two are the byte offsets of the vendor-specific part in each kind of response."""
_EBS_NAME_BYTES = 32
_EBS_NAME = re.compile(r"(?:/dev/)?((?:sd|xvd)[a-z]+[0-9]*)")
_GOOGLE_LOCAL_SSD = re.compile(r"nvme_card([0-9]*)")
_AZURE_KEYS = ("type", "index", "lun", "name")
_SAFE = re.compile(r"\w[\w.-]*", re.ASCII)
"""A value becomes part of a path under /dev, so it must be a plain name."""


def identify(device: str, namespace: int) -> bytes:
    """Send the Identify command. Raises OSError."""
    data = array("B", bytes(_IDENTIFY_BYTES))
    address, length = data.buffer_info()
    subject = _ABOUT_NAMESPACE if namespace else _ABOUT_CONTROLLER
    command = _COMMAND.pack(_IDENTIFY, namespace, address, length, subject)
    with open(device, "rb", buffering=0) as file:
        if status := int(fcntl.ioctl(file, _ADMIN_COMMAND, bytearray(command))):
            raise OSError(f"the Identify command failed with the status {status:#x}")
    return data.tobytes()


def properties(model: str, namespace: int, query: Identify) -> Iterator[tuple[str, str]]:
    """Yield the udev properties of a disk. Those that need no query come first.

    Raises:
        OSError: the query failed.
        ValueError: the disk's response is malformed.
    """
    if model == "Amazon Elastic Block Store":
        vendor_data = query(0)[_CONTROLLER_VENDOR_DATA:]
        if name := _EBS_NAME.fullmatch(_text(vendor_data[:_EBS_NAME_BYTES])):
            yield "EC2_DISK_NAME", name[1]
    elif model == "nvme_card-pd":
        details = json.loads(_text(query(namespace)[_NAMESPACE_VENDOR_DATA:]))
        if isinstance(details, dict):
            yield "GOOGLE_DISK_NAME", str(details.get("device_name", ""))
    elif controller := _GOOGLE_LOCAL_SSD.fullmatch(model):
        # Local SSDs are either the namespaces of one controller, or one controller each.
        yield "GOOGLE_DISK_NAME", f"local-nvme-ssd-{int(controller[1] or 0) + namespace - 1}"
    elif model.startswith(("MSFT NVMe Accelerator", "Microsoft NVMe Direct Disk")):
        yield from _azure(model, namespace, query)


def _azure(model: str, namespace: int, query: Identify) -> Iterator[tuple[str, str]]:
    if "Direct" in model:
        yield "AZURE_DISK_TYPE", "local"
    elif namespace == 1:
        yield "AZURE_DISK_TYPE", "os"
    else:
        yield "AZURE_DISK_TYPE", "data"
        yield "AZURE_DISK_LUN", str(namespace - 2)  # LUN 0 is namespace 2
    for pair in _text(query(namespace)[_NAMESPACE_VENDOR_DATA:]).split(","):
        key, _, value = pair.partition("=")
        if key in _AZURE_KEYS:
            yield f"AZURE_DISK_{key.upper()}", value


def _text(field: bytes) -> str:
    return field.partition(b"\0")[0].decode(errors="replace").strip()


def main(device: str) -> int:
    """Print the properties. udev uses them only if the exit status is 0.

    So the status is 0 once any property has been printed, even if a later query fails.
    """
    model = os.environ.get("ID_MODEL", "")
    namespace = int(os.environ.get("ID_NSID", "1"))
    status = 1
    try:
        for key, value in properties(model, namespace, partial(identify, device)):
            if _SAFE.fullmatch(value):
                print(f"{key}={value}")
                status = 0
    except (OSError, ValueError) as error:
        print(f"cannot read the name of {device}: {error}", file=sys.stderr)
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
