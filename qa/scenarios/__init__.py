"""End-to-end scenarios, shared by `./strake try`, the benchmarks and the boot tests.

Updates: `release` derives more releases from a built one, `repository` publishes them with test
keys, and `serving` serves the repository. `update` updates a virtual machine, optionally with a
fault. `update_progress` tracks the stages of the update, and `power_cuts` interrupts them.
`next_release` builds a real successor of this tree's release. `upgrade` installs it on the machine
that `used_machine` describes, and `cluster_update` on a cluster, while `cluster_update_client`
writes to etcd.

Rollouts: `update_server` runs the update server. `rollout` takes simulated machines through a good
and a bad release, and `rollout_vm` a virtual machine.

Clusters: `cluster` starts machines with etcd and fleet, `faults` injects faults into them, and
`unit_history` reads from their journals where each unit ran.
`single_writer` checks with real containers that a unit never runs twice.

Secure clusters: `secure_cluster` starts one from the files of `cluster init`. `secure_access`
checks who is refused, and `secure_services` checks its network, DNS and group configs. `closing`
turns an open cluster into a secure one while a client writes.

Containers: `gear_application` builds, deploys and moves an application from the repositories of
`git_server`. `host_containers` runs the images of `signed_images`, rkt and systemd-nspawn.
`plain_host` runs gear from the installed package on ordinary Debian. `isolation` shows what SELinux
denies to containers. `product_images` cuts and updates the product of `product_sources`, which has
a Containerfile and carries an image.

Compatibility: `manuals` runs the commands from the manuals of CoreOS and its successors, with
`registry` as a mock container registry.
"""
