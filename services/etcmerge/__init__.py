"""Keeps the files in /etc that both the administrator and the image change.

/etc is an overlayfs, so the first change to a file hides the image's version of it in all later
releases. This package does a three-way merge. Its inputs are the *base* (the image's /etc at the
last merge), the *image* (the running release's /etc) and the *local* files.

/usr/lib/strake/merge-etc runs the merge before systemd starts, if there is anything to do. Every
step is idempotent and the base is replaced last, so the next boot completes an interrupted merge.

    __main__, ctl, update_ca_certificates   the merge at boot, `strakectl etc`, and the CA command
    command                                 what the two commands share
    client                                  what updates and provisioning call
    changes, history, revert, ctl_history   the local changes, their snapshots, and the way back
    merge                                   the steps of a merge, in order
    accounts, selection, lines, plan        the rules, as pure functions
    certificates, units                     the CA store, and units that must stay disabled
    machine, snapshot, record               the local files, the image's files, and stored state
    legacy                                  the base of releases that did not store one
"""
