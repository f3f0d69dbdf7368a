"""The steps, which Alembic loads by their paths.

The parts, from top to bottom:

    v0001_first_schema  the first schema
    v0002_participants  counts machines in place of attempts, and remembers stops beyond their
                        rollouts
    v0003_evidence      evidence by variant, proven versions, revocations and moves
    v0004_proofs        a stage for each variant, earlier rollouts that go on, and locks that expire
"""
