"""The library that all services share. It has one implementation of each job that several need.

It imports nothing from a service, or from the rest of the repository.

The parts, from top to bottom:

    trust, buildkit, buildkit_api
                       the TUF client; the BuildKit client, and its messages
    secureboot         the firmware's keys, the shim, and what the TPM depends on
    oci                registries, podman's settings for them, and ignore patterns
    http, transport    the HTTP client and TLS contexts; the HTTP and gRPC server
    omaha              the Omaha update protocol
    machine            what several services read of a machine: its place in a cluster, problems,
                       mounts, reboot windows, SELinux types, podman and its signature policy
    disk               GUID partition tables, dm-verity, LUKS and PE files
    certificates       keys, X.509 certificates, trusted CAs and DER
    release            versions, flavors, variants, architectures, extensions, notices, changelogs
                       and rebuilders
    systemd            systemctl, D-Bus, unit files and the machine ID
    cli, web, metrics  flags, help, tables, durations; the style sheet and colours; Prometheus
    proc               child processes
    runtime            owned asyncio tasks, backoff, file locks, and deferred or compiled imports
    text               text files, TOML, Go's formats, sizes, plurals, printable text, and hiding
                       secrets in URLs
    files              atomic writes
    errors             the base class of the errors that users see

Keep this file free of imports: every program on a machine loads it at startup.
"""
