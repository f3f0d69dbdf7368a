"""Deterministic simulations, which run the real cores in virtual time and inject faults.

The parts, from top to bottom:

    fleet  fleet's scheduler and reconciler. `./strake bench fleet` uses it too
    raft   etcd's Raft core. `./strake torture raft` uses it too

Their tests also run under the image's Python.
"""
