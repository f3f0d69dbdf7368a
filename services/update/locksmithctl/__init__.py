"""`locksmithctl`, with the commands, flags, output and exit statuses of CoreOS's locksmith.

`__main__` imports only the module of the command that it runs, because `status` runs often.

The parts, from top to bottom:

    status, slots, reboot  the commands that read the lock, change it, and reboot
    target_lock            which lock a command acts on
    machine_lock           the lock that a machine's settings name; other hosts do not load it
    flags, output          the command line with its help, and the results
"""
