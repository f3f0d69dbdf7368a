"""The agent, which runs the units assigned to this machine through systemd.

The parts, from top to bottom:

    agent                 renews the lease, follows the assignments, runs the actions and reports
                          unit states
    unit_manager          performs the actions through systemd's D-Bus API
    unit_states           tracks the states of units
    timer_runs            lets a timer go on from its last run on another machine
    image_volumes         keeps the volumes that the image of a generated unit declares
    ownership             keeps fleet away from the machine's own units
    stopping, containers  end a unit together with its containers
    diagnosis, outcomes   find the cause of a problem
    continuity            keeps units running if the registry is new or was restored from a backup
    assignments           this machine's assignments and their unit files, as read from the registry
    reconcile             a pure function from assignments, unit states and the lease to actions
    last_address          tells the machine's own earlier registration from that of a clone
    usage                 measures the resource usage of units
    unit_files            the agent's state under /run, from which a restarted agent recovers
"""
