"""The backend of the page "Container services": what Cockpit's podman page lacks.

That page neither changes limits nor knows the units that run containers. A Quadlet unit, such as
one of gear's, creates a new container at each start, so a limit lasts only if it is set on the
unit. Any other container stores its limits in podman's database.

    limits     the limits, and how users write them
    cgroups    usage, and the limits that the kernel enforces
    quadlets   the units that Quadlet has generated
    podman     podman's REST API
    inventory  one list of units and containers
    change     reading and changing the limits of one of them
"""
