"""The rules of a release repository. Nothing in this package does I/O.

Every change of a channel is one call of `decide.decide`. docs/reference/channel-rules.md and
docs/release/publish.md say what always holds, and `testkit_history` checks it on random
histories.

A *blocker* is a failed check, a damaged test result, a rebuilder who got other digests, or a
withdrawal from another channel. Machines are *stranded* if they cannot reach the release that is
meant for them. An *exemption* is the published record of an override, with its reason.

From top to bottom:

    decide       the published state and a request give the new state, or a refusal
    reasons      checks the text of a reason that is published
    violations   the rules that a published state already breaks
    fields       the encoding of a channel's state in its TUF roles
    upgrade      converts a channel that earlier tools have stored
    blockers     stops a published release from spreading, as when a check fails later
    losses       what a release may take away from machines, and the published reasons
    admission    whether a release is qualified, and how many machines get it
    barriers     update barriers
    pruning      the releases that must keep their images
    routes       which share of the machines installs which releases
    paths        the releases that a machine installs, computed with the update agent's code
    version_lists
                 lists of versions in messages
    exposure     the time for which a release was offered
    requests     what a command asks for, and what it has found out
    model        the published state
    gates        a channel's requirements, and which of two sets is stricter
    decisions    the published decisions about vulnerabilities
    checks       judges a check by its signed test results
    record       what a release had passed when it entered a channel
    result       one run of a check
    policy       the table `[qualification]` of a keyring: what a channel requires
"""
