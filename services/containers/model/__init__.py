"""What gear knows about a container, without any I/O.

The parts, from top to bottom:

    documents    the JSON forms of containers and environments, with geard's field names
    container    the definition of a container, and the forms of its parts on the command line
    data_rules   decides whether a container may start on its data
    names        checks identifiers, and derives the names of units and volumes
    link         a network link, in geard's formats
    environment  environment variables: their rules, and the files that users write
    settings     how a container's process runs: its command, limits, networks and secrets
"""
