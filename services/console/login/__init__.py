"""Logins to the web console with one-time tokens, for accounts that have only an SSH key.

A token is a password that works once. Cockpit checks it through PAM, so the account checks and the
session are those of any other login.

The parts, from top to bottom:

    __main__  `strakectl console`
    pam       the program that pam_exec(8) runs
    tokens    issue and redeem tokens
    link      the login link, and where the console listens
"""
