"""The benchmarks behind `./strake bench`. Each returns rows of `tests.harness.measurements`.

The parts, from top to bottom:

    updates                        download size, time and memory of an update
    update_server, update_server_proxy, update_server_load
                                   the update server during a rollout; nginx before it; its load
    growth                         every job of etcd and the everyday commands, at two sizes
    features, discovery, overlay   a secure cluster; its DNS; its container network
    containers, containers_probes  gear's installs, API and replacements; the script on the machine
    container_build                `./strake container build`, compared with `docker buildx build`
    mvcc, raft, transport          micro-benchmarks of single components of the etcd server
    fleet, cluster                 fleet on simulated machines and on real ones
    selinux                        what SELinux costs
    results                        stores the figures that the manual quotes
    edit_loop                      a rebuild, a push and `presubmit` after one changed line
    first_boot, mkosi, mkosi_launcher
                                   a first boot and a rebuild; the same with mkosi; its sandbox
    builds, boot                   build times, and the boot time, memory and size of the image
    commands                       the time of `strakectl status` and `strakectl health`
    etcd                           the etcd server, compared with upstream etcd
"""

from tests.harness.measurements import AS_LONG, Display, Row, table

__all__ = ["AS_LONG", "Display", "Row", "table"]
