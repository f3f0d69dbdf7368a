"""The program with which `fleetctl secure` runs the steps of `cluster.secure` on a machine.

"Closing" is an earlier word for securing a cluster. The package must keep this name, because
fleetctl of every release looks for it on the machine and starts it over SSH.
"""
