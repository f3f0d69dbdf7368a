"""Qualification: the table of checks, and the runner behind `./strake qualify`.

- `table`, `needs`: the checks, and what each needs from its host.
- `plan`: the checks that a policy requires, and the share of one host.
- `subjects`: lays out the files under test: a published release, a staged one, or the work tree.
- `execute`: runs one check as a process. `release_check` is that process for `keys` and `boot`.
- `reaper`: ends the processes that a check leaves behind.
- `verdict`: reads the exit status, JUnit XML and consoles that a check leaves.
- `ledger`: the results so far, from which an interrupted run resumes.
- `runner`: runs what has no result yet. `progress` shows it, and `report` writes it up.
- `runs`: puts these together for each kind of subject. `signer` opens the key that signs results.

`release.assurance.qualification` has the format of results, and decides whether they admit a
release.
"""
