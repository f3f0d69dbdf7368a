"""The rules of rollouts, as functions of records and the time. This package does no I/O.

- `catalog`: which versions a channel can give, and which one it stands for.
- `shares`: which machines a percentage includes, and which are canaries.
- `limits`: what a group's limits still allow.
- `decision`: the answer to one update check, with the reason for every wait.
- `lifecycle`: what a request, or silence, does to a machine and its rollout.
- `tally`: how a grant or an outcome counts, once for each machine.
- `halts`: the stops and cancellations that a group remembers.
- `exposure`: which machines have a vulnerability, and what keeps the fix from them.
- `clones`: the signs that several machines share an ID.
- `clock`: what becomes of times that a wrong clock put into the future.
- `rollouts`: what operators, failures and time do to a rollout. `progress` describes the result.
"""
