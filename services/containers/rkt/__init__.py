"""`rkt`: the command line of rkt 1.30, on podman, so that old unit files keep working.

The parts, from top to bottom:

    image_commands  `rkt fetch` and `rkt image`
    run             creates the containers, then replaces itself with the supervisor
    pod_commands    `rkt list`, `status`, `enter`, `stop`, `rm` and `gc`
    pods            the state that the supervisor leaves for the pod commands
    plan            turns apps and options into podman's arguments
    flag_help       what `--help` says about each flag
    options         parses `rkt run`, and refuses by name what podman cannot do
    fetch           brings a `docker://` image or an App Container Image into podman's storage
    images          remembers each image under rkt's name and ID
    aci             turns an App Container Image into a layer for `podman import`
    keystore        `rkt trust`, and the keys that it stores, in rkt's layout
    network         podman's flags for the network that a pod's apps share
    manifest        says how an image's app runs
    credentials     the credentials in rkt's `auth.d` directories
    isolators       an app's limits and privileges: its manifest's isolators, and the flags that
                    replace them
    engine          runs podman in the environment of rkt's caller, and words its errors as rkt's
    flags           rkt's flags, whose order matters, and those that every command accepts
    formats         times, sizes and JSON in the formats of rkt and its Go libraries
    supervisor      the shell script that stays while a pod runs, so that no Python process has to
"""
