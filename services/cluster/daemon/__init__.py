"""`fleetd`: one process for the agent, the engine, the API and the features.

The parts, from top to bottom:

    __main__                 the command line
    fleetd                   assembles the process and owns its tasks
    control_plane, worker    run the API and the engine, or else leave them to the members
    worker_routes            changes shared keys for the workers
    serving                  the API's sockets
    features                 lists the features
    local_machine, watchdog  detect the machine's properties; ping systemd's watchdog
"""
