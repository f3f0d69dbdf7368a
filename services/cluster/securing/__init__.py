"""The program with which `fleetctl secure` runs a step of `services.cluster.secure`."""
