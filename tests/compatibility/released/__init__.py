"""Check that this tree still opens what released versions stored: `./strake try released DIR`.

The samples are too large for the repository. The directory has this layout:

    etcd-data.tar.xz            the data directory `one/` of a member with authentication enabled
    etcd-data.expected.json     its keys, as `etcdctl get --prefix "" -w json` lists them
    repository/                 the metadata and manifest of a TUF repository
    strake_VERSION.raw.zst      the disk of a release that has no update agent
    COMMIT/repository/          the same for a later release
    COMMIT/fleet/               a snapshot of fleet's registry, and the output of fleetctl for it
    COMMIT/product/             the settings files of a product
    COMMIT/used-machine.raw.zst the disk of a machine with users, containers, etcd and fleet
    COMMIT/update-server.tar.xz its SQLite data and backup, its repository, and recorded listings
    COMMIT/update-server.sql.xz the same in PostgreSQL; update-server-openapi.json has its routes
    COMMIT/etcd-v2.tar.xz       a member with v2 keys and users, and a discovery service
    COMMIT/oci-export.tar.xz    the output of `./strake export oci`
    COMMIT/secure-cluster.tar.xz what a member of a secure cluster stored in /etc and /var
    COMMIT/gear.tar.xz          what gear stored in /etc and /var, and its backups
    COMMIT/gear-containers.tar.xz podman's storage, with the containers that this gear kept
    COMMIT/cluster-backup.tar.xz a plain and an encrypted backup of a cluster
    COMMIT/workloads/           a machine's record of what ran on it before an update
    COMMIT/brand.tar.xz         a brand with its keys, pipelines, repository and git tags
    COMMIT/brand-rules.tar.xz   the same, with published rules, a hotfix and a mirror
    COMMIT/brand-notes.tar.xz   the same, with release notes, accepted losses and a served copy

Each check returns a one-line summary, or raises an error.

The parts, from top to bottom:

    scenario            opens what released versions stored: their data with this tree, their disks
                        with the image under test
    suite               finds the samples in a directory, and runs the check for each
    etcd_v2_data        checks of a released member's v2 keys, users and roles, and of a released
                        discovery service
    cluster_data        checks of released etcd data and a released fleet registry
    lab_data            checks of what a released cluster member and a released gear stored, on a
                        system in a lab
    brand               runs this tree's release commands on a released brand
    release_data        checks of released TUF repositories and OCI exports, and of a released
                        product's settings and a machine's workloads
    update_server_data  checks of a released update server's databases, tokens and REST routes
    update_server_changes
                        the recorded outputs of released update servers that now differ
    closed_server       runs a released update agent against a server that requires a credential
    old_agent           runs a released update agent against a new export
    architectures       checks that released update agents never read a file for arm64
    cluster_users       renews the certificates of a cluster's sample, which last only a year
    recorded            compares outputs with those that a sample has recorded
    machines            boots the disks of released versions, updates them to this tree's image, and
                        checks their data
    programs            runs this tree's programs as a user would, with `./strake`
"""
