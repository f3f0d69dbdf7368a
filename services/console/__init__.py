"""The web console: Cockpit, with a token login and pages for what Cockpit does not know.

Everything but `tunnel` is shipped in the system extension `cockpit`, which
`tools.image.console_step` builds with the files in os/image/cockpit. `pages/NAME` has the files of
a Cockpit package, which are installed as /usr/share/cockpit/NAME.

No part imports another. From top to bottom:

    tunnel                                  the SSH connection behind `./strake console`
    login                                   `strakectl console`, and the PAM helper for its tokens
    accounts                                the programs that Cockpit's Accounts page runs
    cluster, containers, network, storage   the backends of the pages
    reboots                                 the backend of the dialog for reboot settings

A page runs its backend as `/usr/lib/strake/console NAME`.
"""
