"""The image for arm64, on emulated machines.

machine    one machine: provisioning, a container, an extension, an update, and the installer
cluster    an arm64 member in a cluster of x86-64 machines
parts      runs a selection of them
"""
