"""The data of the Network page: what systemd-networkd knows, and the kernel's traffic counters."""
