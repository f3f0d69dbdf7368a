"""The image for arm64, on emulated machines.

The parts, from top to bottom:

    parts    runs a selection of the parts below
    cluster  an arm64 member in a cluster of x86-64 machines
    machine  one machine: provisioning, a container, an extension, an update, and the installer
"""
