"""Interfaces of systemd.

The parts, from top to bottom:

    manager                 for daemons that control and watch units from an asyncio loop
    bus                     makes one call of the D-Bus interface org.freedesktop.systemd1
    unit_file, unit_path    parse unit files; say where systemd looks for them
    notify, passed_sockets  sd_notify(3) and sd_listen_fds(3)
    systemctl               runs systemctl, and parses `systemctl show`
    machine_id              reads machine-id(5)
"""
