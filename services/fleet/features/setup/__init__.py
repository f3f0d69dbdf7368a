"""Creating a secure cluster, and turning a machine into one of its members or workers.

- `creation` makes the files of `cluster init`: the `configs`, which carry a seed, and the
  `env_file`. `lifetimes` parses durations.
- `boot` is the two services that turn a seed into a `member` or a `worker`, and change `roles`. In
  fleetd, `feature` runs the `watch` that starts them again. `markers` record their progress.
- A member finds the others with `discovery` and a `survey`, and is found by its `beacon`. It enters
  etcd's `membership`, and writes `etcd_settings`, or the `etcd_overrides` in a cluster that was
  open before.
- `etcd_api`, `calls` and `system` are the access to etcd, to the members' API and to systemd.

The result is stored in the files of `services.lib.machine.identity`.
"""
