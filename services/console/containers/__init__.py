"""The backend of the page "Container services": what Cockpit's podman page lacks.

That page neither changes limits nor knows the units that run containers. A Quadlet unit creates a
new container at each start, and gear's at each change, so a limit lasts only if it is set on the
unit. Any other container stores its limits in podman's database.

The parts, from top to bottom:

    change     reads and changes the limits of one unit or container
    inventory  one list of units and containers
    cgroups    usage, and the limits that the kernel enforces
    podman     podman's REST API
    limits     the limits, and how users write them
    quadlets   the units that Quadlet has generated, and gear's
"""
