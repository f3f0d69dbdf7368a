"""The program with which `fleetctl secure` runs the steps of `cluster.secure` on a machine."""
