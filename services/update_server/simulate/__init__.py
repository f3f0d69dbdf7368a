"""Simulated machines that talk to an update server as the update agent does.

The parts, from top to bottom:

    command  the flags and the output of `updateservicectl instance fake`
    fleet    runs many machines over a few HTTP connections
    machine  the life of one machine, without I/O
"""
