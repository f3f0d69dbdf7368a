"""The program with which `fleetctl secure` runs the steps of `cluster.secure` on a machine.

The package's name is a protocol: fleetctl of every release looks for it and starts it over SSH.
"""
