"""The life of a secure cluster: seeded sequences of operations and faults, while a client writes.

The parts, from top to bottom:

    run        runs the steps of a seed, and checks the rules after each
    disasters  the steps that end with a restore or a forced recovery
    steps      the steps after which no acknowledged write may be missing
    rules      checks what must hold after each step
    site       the machines of the scenario, and the things that people and accidents do to one of
               them
    programs   the client and the backup server
    plan       draws the steps from a seed
"""
