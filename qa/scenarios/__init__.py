"""End-to-end scenarios, shared by `./strake try`, `qualify`, the benchmarks and the boot tests.

A scenario is a function that takes a `Context`, and raises an error if the product misbehaves.
`frame` has what all of them share, and qa/qualification/checks.toml says when each one runs.

    updates        updates of one machine: faults, power cuts, upgrades with data, kept releases
    rollouts       the update server, with simulated machines or a virtual one
    clusters       etcd and fleet: faults, single writers, rolling updates, secure clusters
    containers     gear, rkt, SELinux and Kubernetes
    storage        encrypted disks, and the metal flavor with RAID and network storage
    secure_boot    the shim, key enrollment, and updates of the boot chain
    console        the web console in Chromium
    builds         container builds, products and remote workers
    hotfix         a CVE's way from a feed, through a hotfix and a bucket, to a machine
    compatibility  the manuals of CoreOS and its successors, and the data of released versions

They build on `releases`, which derives, publishes and serves releases, and on `mocks`.
"""
