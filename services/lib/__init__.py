"""The library that all services share. It has one implementation of each job that several need.

It imports nothing from a service, or from the rest of the repository.

The layers, from top to bottom:

    trust, buildkit, buildkit_api      the TUF client; the BuildKit client, and its messages
    oci                                registries, podman's settings for them, and ignore patterns
    http, transport                    the HTTP client and TLS contexts; the HTTP and gRPC server
    omaha, zincati, reboot_windows     the update protocols, and the times for reboots
    identity, pki, ca_store            a machine's place in a cluster; certificates; trusted CAs
    etcdctl_hint, image_policy         units that need etcdctl's v2 API; podman's signature policy
    secureboot                         the firmware's keys, the shim, and what the TPM depends on
    mounts, label_table, release       configured disks; SELinux types by path; the running version
    systemd, podman                    systemctl, D-Bus, unit files and the machine ID; podman
    disk                               GUID partition tables, dm-verity, LUKS and PE files
    cli, web, colours, metrics         flags, help, tables, durations; the style sheet; Prometheus
    problems                           how a service adds to the machine's list of problems
    rebuilders                         the owner's demand for rebuilders, and their public keys
    notices                            the archives of copyright notices
    extension_names                    the extensions that a release publishes
    variants                           the bootable systems of a release, and their names
    architectures                      the names of CPU architectures, and this machine's
    version, flavors, debian_changelog, debian_version   releases, and what an update changes
    proc, tasks, retry, locks          child processes, owned asyncio tasks, backoff, file locks
    deferred                           puts off loading modules, for short-lived commands
    compiled                           imports mypyc-compiled modules in place of their sources
    files, toml, textfile, gotext      atomic writes, and text formats
    der, plural                        the framing of DER values; counts in messages
    errors                             the base class of the errors that users see

Keep this file free of imports: every program on a machine loads it at startup.
"""
