"""Containers on a machine.

`deployment` runs `gear_application`, which builds, deploys and moves an application, and
`host_containers`, which runs signed images, rkt and systemd-nspawn. `plain_host` runs gear from the
installed package on ordinary Debian. `isolation` shows what SELinux denies to containers.
`application` runs the `shop` on `stock_images` with PostgreSQL, and counts its confirmed rows.
`kubernetes` makes a one-node cluster from the programs of `kubernetes_files`.
"""
