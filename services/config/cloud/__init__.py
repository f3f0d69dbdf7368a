"""The tasks that clouds leave to their guest agents. Each is a short-lived program.

The parts, from top to bottom:

    disk_names   tells udev the name under which an NVMe disk was attached
    gce_refresh  applies changes of Google's metadata: SSH keys and load-balanced addresses
    host_clock   sets the clock from Azure's host while no NTP server responds
"""
