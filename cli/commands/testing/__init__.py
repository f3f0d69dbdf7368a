"""The commands that run scenarios, benchmarks and fault injection.

The parts, from top to bottom:

    try_        `./strake try`, which runs end-to-end scenarios
    try_builds, try_clusters, try_containers, try_machine, try_updates
                its subcommands, by subject
    bench       `./strake bench`, which prints results next to their limits and targets
    torture     `./strake torture`, which injects faults into a service under load
    try_setup   runs a scenario from the command line, with the progress of builds and with its exit
                status
"""
