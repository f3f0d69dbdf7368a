"""`last` and `lastlog` for Cockpit's Accounts page, from the PAM sessions in the journal.

The image keeps no login database, so without them the page says that nobody has ever logged in.
"""
