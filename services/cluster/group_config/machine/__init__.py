"""The machine's side of configuration from etcd.

The config service applies a machine's target in jobs, which exit when their work is done. This
package starts the jobs, and talks to etcd for them.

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
