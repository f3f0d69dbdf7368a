"""The machine's side of configuration from etcd.

The work is done by the config service, in processes that exist only while it lasts. This package
only talks to etcd.

The parts, from top to bottom:

    feature    hosts the machine's side of configuration from etcd in fleetd
    follower   takes the leader's targets and reports the machine's status
    record     keeps that status on disk
    relay      reads keys for the jobs
    templates  has the templates rendered whenever one of their keys changes
    jobs       starts the config service's jobs as units, which outlive fleetd
    reach      tests the network paths that a config must not cut
    ranges     reads and watches a key together with the keys below it, as far as this machine may
"""
