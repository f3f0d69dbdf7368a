"""Run a release's checks and sign their results, for `./strake qualify`, `cut` and `promote`.

The *subject* is what is tested: a release or the work tree.

The parts, from top to bottom:

    runs                    sets up a run for each kind of subject
    runner                  runs what has no result yet
    result_log              the results so far, from which an interrupted run resumes
    progress, report        show a run; write it up
    execute, release_check  run one check as a process; that process for `keys` and `boot`
    definitions             compares a checkout's checks with those that a repository requires
    plan                    the checks that a policy requires, and the share of one host
    table, needs            the checks, and what each needs from its host
    subjects                lays out the files under test: a published release, a staged one, or the
                            work tree
    reaper                  ends the processes that a check leaves behind
    verdict                 reads the exit status, JUnit XML and consoles that a check leaves
    logs                    finds the logs of each try in a run's directory, and copies those of
                            another host into it
    signer                  opens the key that signs test results
    errors                  the exception of this package

`release.assurance.qualification` has the format of results, and decides whether they admit a
release.
"""
