"""Compatibility with what came before.

The parts, from top to bottom:

    released  opens the data that released versions stored
    manuals   runs the commands from the manuals of CoreOS and its successors
    raft      replays recorded traces against our Raft implementation
    tuf       checks the update client against the TUF specification
    commands  the commands and flags of each released commit, in COMMIT.txt
"""
