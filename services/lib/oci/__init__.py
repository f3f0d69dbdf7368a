"""Release repositories as OCI artifacts, and podman's settings for registries.

The parts, from top to bottom:

    last_index  asks whether a tag has moved before it downloads the index
    registry    the client. No other module here uses the network
    logins      podman's `auth.json` and credential helpers
    artifact    the manifests that hold a repository
    endpoints   podman's `registries.conf` and `certs.d`
    reference   the syntax of `oci://HOST/NAME[:TAG]`
    challenge   the header with which a registry asks for a login
    ignore      the patterns of `.dockerignore`, with the meaning that Docker gives them
"""
