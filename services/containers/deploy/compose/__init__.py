"""Read a Compose file (https://compose-spec.io) as a deployment.

The parts, from top to bottom:

    project    reads the top level of a Compose file
    service    turns a service into the fields of a deployment file's container
    storage    the volumes, secrets and configs of a service
    document   YAML values that know their line
    variables  replaces `${NAME}`, and reads environment files

No key is passed over: one that gear does not support is refused if it concerns data, access or
networking, and gets a warning otherwise.
"""
