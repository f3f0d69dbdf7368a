"""Network links: a local address in a container that leads to a service elsewhere.

A link is a NAT rule in the container's own network namespace, as in geard. The kernel carries the
traffic, so no process runs for it, and the container may listen on the port of one of its links.

The parts, from top to bottom:

    runtime  installs the hook, changes the links of a running container, and probes them
    hook     writes the rules. The container runtime calls it before the container's first
             instruction, and a timer calls it to follow host names

`model.link` has the formats of a link, and `lifecycle.link_routes` the API.
"""
