"""Container tooling: `gear`, which runs images as systemd services, and `rkt`.

A command (`cli`) sends requests of geard's REST API (`api`) through a `client`, to this host or to
another one. `lifecycle` handles the requests for containers: it keeps a record of each (`model`),
derives unit files from the record (`units`), and drives systemd and podman (`host`). The other
packages add links, deployments, builds, ssh access, copies between hosts and image signatures.
"""
