"""The migrations of the database's schema, which Alembic loads by their paths.

The parts, from top to bottom:

    v0001_first_schema  the first schema
    v0002_participants  counts machines in place of update attempts, and remembers a stopped version
                        after its rollout has ended
    v0003_evidence      counts updates for each flavor and architecture; records finished versions,
                        revoked credentials, and restores and moves of the database
    v0004_proofs        gives each flavor and architecture its own stage, lets a replaced rollout go
                        on, and makes locks expire
    v0005_alarms        adds alarms and pins, and makes a pause belong to its version
"""
