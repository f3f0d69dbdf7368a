"""Predicts what a config does to a machine, and finds the settings that will not work.

`check` runs the machine's own planner against a `simulation`, an in-memory layer over the running
system or over the `inventory` of an image, which `scan` generates. `execute` applies the planned
steps to that layer, with models of the shadow tools (`shadow`) and of `systemctl enable`
(`enable`). Each step that would fail is an error.

`review` then examines the result for settings that are accepted but do not work: `logins`, `keys`,
`sshd`, `sudoers`, `units`, `commands`, `mounts`, `files`, `placeholders` and `settings`. It needs
only the names that the config mentions (`intent`), so `status` runs the same review on the real
machine after provisioning. `open_cluster` is left out there, because etcd itself knows better.
"""
