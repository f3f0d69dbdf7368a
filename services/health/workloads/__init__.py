"""Keep an update only if the units and containers that ran before it run again.

Before the reboot, `record` notes what runs steadily. On the new release, `check` waits for those
workloads, and fails the boot if one does not come back. After the rollback, `check` waits for the
failed ones once more. If they fail there too, the release is not to blame, and the update agent
tries it again. `services.lib.machine.workloads` has the files.

The parts, from top to bottom:

    __main__                  the commands `record` and `check`
    steps                     what each command does, on any machine
    this_machine              observes all workloads of the real machine
    units, containers, probe  observe units, containers, and a container of the check's own
    judge                     the rules, without I/O
"""
