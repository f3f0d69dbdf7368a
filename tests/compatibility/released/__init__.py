"""Check that this tree still opens what released versions stored: `./strake try released DIR`.

The samples are too large for the repository. The directory has this layout:

    client_program.py           a program written against `services.etcd.client`
    etcd-data.tar.xz            the data directory `one/` of a member with authentication enabled
    etcd-data.expected.json     its keys, as `etcdctl get --prefix "" -w json` lists them
    repository/                 the metadata and manifest of a TUF repository
    strake_VERSION.raw.zst      the disk of a release that has no update agent
    COMMIT/repository/          the same for a later release
    COMMIT/fleet/               a snapshot of fleet's registry, and the output of fleetctl for it
    COMMIT/product/             the settings files of a product
    COMMIT/used-machine.raw.zst the disk of a machine with users, containers, etcd and fleet
    COMMIT/update-server.tar.xz its SQLite data, its repository, and what updateservicectl printed
    COMMIT/update-server.sql.xz the same in PostgreSQL; update-server-openapi.json has its routes
    COMMIT/etcd-v2.tar.xz       a member with v2 keys and users, and a discovery service
    COMMIT/oci-export.tar.xz    the output of `./strake export oci`
    COMMIT/secure-cluster.tar.xz what a member of a secure cluster stored in /etc and /var
    COMMIT/gear.tar.xz          what gear stored in /etc and /var

`cluster_data` and `etcd_v2_data` check etcd, its client and fleet, and `update_server_data` the
update server. `release_data` checks repositories, exports and products. `old_agent` runs a released
update agent against a new export. `lab_data` copies files onto a system in a lab. `machines` boots
the disks and updates them to this tree's image. Each check returns a one-line summary, or raises an
error. `recorded` compares outputs.
"""
