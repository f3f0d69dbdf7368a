"""What a member learns from its peers outside of raft.

The parts, from top to bottom:

    prober   sends the probes, finds peers that the log does not know yet, and detects clones
    history  the history ID, which tells clusters with the same cluster ID apart
    clock    the wall-clock time on which a majority agrees
"""
