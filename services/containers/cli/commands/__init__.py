"""gear's commands. Each one parses its arguments, sends API requests, and prints the responses.

The parts, from top to bottom:

    repositories  `gear create-repo`, `gear delete-repo` and `gear list-repos`
    receive_push  `gear receive-push`, which Git runs
    build         `gear build` and `gear list-builds`
    install       `gear install`
    backup        `gear backup` and `gear restore`
    compose       `gear up`, `gear down`, `gear pull` and `gear config`
    containers    the commands for installed containers and for environments
    copy          `gear copy`
    daemon        `gear daemon`
    keys          `gear add-keys`, `gear remove-keys` and `gear list-keys`
    link          `gear link`
    deploy        `gear deploy`
    one_off       `gear run` and `gear exec`
    tls           `gear tls`
    trust         `gear trust`
    udp_flows     `gear reset-udp`, which the unit of a container with UDP ports runs after each
                  start
    change_over   `gear change-over`, which replaces Quadlet files at boot
    version       `gear version`
    check_data    `gear check-data`, which the unit of a container with data runs before each
                  start
"""
