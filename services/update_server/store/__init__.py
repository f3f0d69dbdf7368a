"""The database, which is SQLite or PostgreSQL: its schema, its migrations and the transactions.

Functions take an open connection, so that a caller can combine a change with its audit entry.

Everything that changes a group's machines or rollouts first locks the group's row. That lock is why
replicas cannot exceed a limit together. Machines are written only through `machines.save` and
`machines.delete`, which keep the table `tallies` exact, so counting never has to scan a group.

The parts, from top to bottom:

    orders           what operators do to a single machine
    alarms           counts and names the machines of a group's alarms
    rollouts         applies the policy to a rollout, and stores the result
    evidence         the queries that count a rollout's evidence
    canaries         matches a plan's canaries with machines, in SQL
    participants     what each machine has contributed to a group's rollouts
    copy             copies all rows between two databases of one schema, each of which is SQLite
                     or PostgreSQL
    groups           the lock on a group, and the counts that its limits need
    machines         machines and their timelines
    samples          counts of machines over time, for charts
    audit            the audit log
    catalog          applications with their packages and channels
    database         connections and transactions, with the same guarantees on both databases
    strays           the machines that name an unknown group, or share an ID
    restore_history  what a database knows of restores and moves
    migrations       schema migrations with Alembic
    postgresql       PostgreSQL's connection URLs, as libpq defines them, for asyncpg
    prepared         statements on the path of every check, which are built once and cost little
    rows             conversion between the model's records and the rows of their tables
    schema           the tables
"""
