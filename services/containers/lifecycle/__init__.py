"""Install, replace, start, stop and delete the containers of this host.

`operations` is the interface for other packages, and `routes` offers it through the API. Each
operation takes the host's lock, checks the request against the records (`store`, `allocation`),
and hands the old and the new definition to `change`. `change` writes the derived files in a
`transaction`, restarts what differs, waits for `health`, and saves the record last. `handover`
keeps a socket-activated container's requests flowing meanwhile, and `clean` finishes what a power
cut has interrupted.

If a step fails, `change` restores the files and the old container. The exception is a new container
that can write data, and is still running but not healthy in time. It may be migrating a database,
so it keeps running.

A *record* is the file with a container's current and previous settings. An *environment* is a named
set of variables that containers can share. A *release step* is a command that runs once before a
new version starts, such as a migration. A *canary* is a temporary copy of a new version, which
serves a socket-activated container's connections during its restart.

The parts, from top to bottom:

    routes, link_routes, report_routes
                  the API's routes for changes, for links and for reports
    clean         finds what an interrupted change or a manual edit has left, and puts it right
    operations    what can be done to the containers of this host
    group_restart
                  restarts the containers of a project together
    environments  reads and changes the named sets of variables that containers share
    status        reports the state of containers
    change        takes a container from one definition to another, or leaves it as it was
    holds         keeps podman's `prune` commands away from the images and volumes that containers
                  need
    guards        warns of changes that may surprise
    data          collects the facts about a container's data, which `model.data_rules` judges
    addressing    gives a container stable addresses in its networks
    handover      restarts a socket-activated container without losing a request
    inventory     finds the files and volumes that belong to containers, whether or not those have a
                  record
    one_off       runs release steps and single commands
    allocation    gives a container its ports and user IDs
    deployments   what the records of deployments mean for this host's images and volumes
    health        decides whether a container works
    store         the records of containers and environments, and the lock that orders all changes
    transaction   changes several files so that all changes can be undone, even on a full disk
"""
