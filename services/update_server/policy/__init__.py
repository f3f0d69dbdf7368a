"""The rules of rollouts, as functions of records and the time. This package does no I/O.

The parts, from top to bottom:

    stalls        when a rollout has stalled, and what the machines that it waits for are doing
    lifecycle     what a request, or silence, does to a machine and its rollout
    progress      what a rollout waits for, how to go on, and how long it will take
    widening      what time and a new count do to a rollout
    evidence      what a group's machines show about a release: proofs, missing machines, holds
    obstacles     what keeps machines from a running rollout's version
    decision      the answer to one update check, with the reason for every wait
    exposure      which machines have a vulnerability, and what keeps the fix from them
    replacement   what outlasts a rollout: its plan, its halts, its way back, and itself
    rollouts      what operators and failures do to a rollout
    tally         how a grant or an outcome counts, once for each machine
    stages        which machines a stage lets in
    architecture  gives a machine only the releases of its architecture, and only the files of its
                  variant
    catalog       which versions a channel can give, and which one it stands for
    limits        what a group's limits still allow
    halts         the stops and cancellations that a group remembers
    shares        which machines a percentage includes, and which are canaries
    clones        the signs that several machines share an ID
    clock         what becomes of times that a wrong clock put into the future
    waits         a reason to wait, and the wording that its sentences share
"""
