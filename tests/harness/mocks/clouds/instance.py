"""The settings of a mocked cloud instance."""

from __future__ import annotations

from dataclasses import dataclass

SSH_KEY = (
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl owner@laptop"
)


@dataclass(frozen=True, slots=True)
class Instance:
    """The settings that a user enters to create an instance, and the addresses assigned to it."""

    keys: tuple[str, ...] = (SSH_KEY,)
    user_data: bytes = b"#cloud-config\nhostname: web\n"
    hostname: str = "one.example.internal"
    private_ipv4: str = "10.1.2.3"
    public_ipv4: str = "192.0.2.3"
    public_ipv6: str = "2001:db8::3"
    mac: str = "52:54:00:12:34:56"
    second_mac: str = "52:54:00:12:34:57"
    """The MAC address of the second interface, on the platforms whose mock has one."""
    second_ipv4: str = ""
    """If it is set, Azure and OpenStack attach a second interface with this address."""
    forwarded_ips: tuple[str, ...] = ()
    """The addresses of Google's passthrough load balancers."""
    alias_ranges: tuple[str, ...] = ()
    """Google's alias IP ranges."""
