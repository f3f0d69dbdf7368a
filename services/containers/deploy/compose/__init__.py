"""Read a Compose file (https://compose-spec.io) as a deployment.

The parts, from top to bottom:

    project      reads the top level of a Compose file
    inputs       finds a project's further files and its variables
    references   follows `include` and `extends`
    merge        joins two files
    service      turns a service into the fields of a deployment file's container
    storage      the volumes, secrets and configs of a service
    networking   networks and ports
    shell_words  splits a command into words
    document     YAML values that know their line, and the errors that were found in them
    variables    replaces `${NAME}`, and reads environment files

gear never silently ignores a key that it does not support. If the key concerns data, access or
networking, as `pid` does, the file is refused. Other keys, such as `logging`, get a warning.
"""
