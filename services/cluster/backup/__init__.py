"""Backups of a secure cluster, and the way back from a lost quorum or the loss of all members.

The parts, from top to bottom:

    feature            runs the routes and the scheduler in a member's fleetd
    routes             streams a backup's contents
    job, scheduler     make one scheduled backup; start that job when it is due
    saving             writes and verifies a backup
    destinations       stores a backup on a web server or in an object store
    drill              tests a backup by restoring it into a temporary etcd
    restoring          turns a snapshot into a running member
    restored_registry  prepares the restored registry for the machines that have kept running
    archive, age       the file format, and its encryption
    settings           checks a schedule
    status             defines what etcd stores about the schedule and the last backups, and judges
                       it
    s3                 requests to an S3 object store, signed with AWS Signature Version 4
"""
