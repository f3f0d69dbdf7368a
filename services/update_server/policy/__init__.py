"""The rules of rollouts, as functions of records and the time. This package does no I/O.

The modules share these terms:

- A `Wait` is the reason for which a machine gets no update, or must not reboot.
- An *update barrier*, or `floor`, is a release that machines must install before later ones.
- A `source` is the release repository's channel that must have signed a version.
- A stage has a *place* for each machine of its share. A *substitute* is a machine from outside the
  share that takes an unused place.
- A *halt* keeps a version from a group until an operator lifts it. A *hold* keeps it from one
  variant while too many updates have failed, and ends by itself.
- A *reset* is an operator's command that makes a rollout count its failures from zero again.
- A machine's `record` in a rollout is a `Participant`. Its `strike` is the machine's worst failure
  since the last reset.

The parts, from top to bottom:

    alarm            which machines run a version that they should have left
    stalls           when a rollout has stalled, and what the machines that it waits for are doing
    lifecycle        what a request, or silence, does to a machine and its rollout
    reported_events  what the events that a machine reports do to it
    version_changes  whether a change of version is a completed update, a rollback, or neither
    granting         what the decision of a check does to a machine, its stage and the limits
    outcomes         records a success or a failure, and counts it in the right rollout
    change           what one request has changed about a machine
    progress         what a rollout waits for, how to go on, and how long it will take
    widening         what time and a new count do to a rollout
    evidence         whether a stage has succeeded or is stuck, and how many places it has free
    stage_parts      the part that each machine has in a stage, such as soaked or missing
    obstacles        what keeps machines from a running rollout's version
    decision         the answer to one update check, with the reason for every wait
    turns            whether it is a machine's turn to get a version
    refusals         why a machine may not have a version, even in its turn
    pacing           when a machine may download, and when it may reboot
    holds            keeps a version from a variant while too many of its updates have failed
    machine_counts   the counts of a group's machines by which a rollout is judged
    group_state      a group with its rollouts, as it is loaded for a decision
    exposure         which machines have a vulnerability, and what keeps the fix from them
    replacement      what outlasts a rollout: its plan, its halts, its way back, and itself
    following        the rollout that a group starts by itself when its channel moves
    rollouts         what operators and rollbacks do to a rollout
    thresholds       whether a rollout's failures exceed what its plan allows
    tally            how a grant or an outcome counts, once for each machine
    stages           which machines a stage lets in
    barrier_trials   lets one machine test an update barrier before the others
    architecture     gives a machine only the releases of its architecture, and only the files of
                     its variant
    catalog          which versions a channel can give, and which one it stands for
    limits           what a group's limits still allow
    halts            the stops, cancellations and pauses that a group remembers
    shares           which machines a percentage includes, and which are canaries
    clones           the signs that several machines share an ID
    clock            what becomes of times that a wrong clock put into the future
    waits            a reason to wait, and the wording that its sentences share
"""
