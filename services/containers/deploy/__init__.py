"""`gear deploy`: run a set of linked containers on several hosts, as one change.

A *component* is an entry of the deployment's file, such as web, and its *instances* are its
containers, such as web-1. A *job* is a component that runs once, such as a migration. The *record*
is what the hosts store about a deployment: its last two versions, and where its data is.

The command does the work, and hosts only answer its requests. It goes through these steps:

1. `source` reads the file, and `file_format` or `compose` turns it into a `description`.
2. `scope` finds the hosts and the deployment's `record`, and `survey` asks them what they run.
3. `data` finds the volumes, `placement` gives each instance a host and ports, and `wiring` and
   `network` give it its links.
4. `plan` compares that with what the hosts run, `relocation` checks the data that the user has to
   copy, and `builds` and `images` bring the hosts the images.
5. `rollout` makes the changes under a `lease`, notes each move of data in the
   `record_store`, and has `undo` reverse everything if a change fails.
6. `result` writes the file with the instances.

`on_hosts` joins steps 2 to 5, and `routes` and `verify_route` are the hosts' side. With `--fleet`,
`on_fleet` takes their place, and runs the units that `fleet_unit` writes.

The parts, from top to bottom:

    on_hosts, on_fleet    deploy to hosts, or to a fleet cluster
    record_updates        the record during a run, after it, and after its undo
    image_plan            which image each instance gets, and from where
    checks                refuses a plan that the hosts could not store or start
    inspection            fetches the details for a plan, and each machine's address
    notices               the warnings about a plan
    rollout               makes the changes
    undo                  reverses the changes of a rollout that has failed
    host_calls            the requests that change and check containers
    overlap               whether two containers need the same endpoint or data, without I/O
    scope                 finds the deployment and its hosts
    relocation            collects the facts about the data of a plan
    plan                  lists the steps, without I/O
    removal               removes the volumes of a deployment
    record_store          keeps the hosts' copies of the record up to date
    images                brings each host its images
    data, network         the volumes, and the addresses between hosts, without I/O
    result                the result file
    project_results       the result files of Compose projects
    fleet_unit            the fleet units of a deployment
    fleet_cluster         awaits a fleet unit without rolling it back
    source                reads a file from a path or a URL
    routes, verify_route  the hosts' side
    survey                asks hosts what they have
    request               what the user asks for, and what came of it
    record                what is stored about a deployment
    compose, file_format  Compose files, and geard's deployment files
    placement, wiring     hosts, ports and links for the instances, without I/O
    builds                builds images on a host
    local_files           the files that a deployment file names
    description           the model of a deployment: its components, their links and their instances
    lease                 keeps two commands from changing one deployment at the same time
    unit_command          `gear prepare-unit`, which the fleet units of a deployment run before
                          their container
"""
