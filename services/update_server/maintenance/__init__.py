"""Backups, restores and moves of the database.

The parts, from top to bottom:

    commands     `backup`, `restore` and `move`
    safeguards   what a restore must not undo, and what an operator has to check after it
    backup_file  the checksum of a backup
"""
