"""The web console: Cockpit, with a token login and pages for what Cockpit does not know.

Everything but `tunnel` is shipped in the system extension `cockpit`, which
`tools.image.console_step` builds with the files in os/image/cockpit.

    login       `strakectl console`, and the PAM helper that redeems its one-time tokens
    tunnel      the SSH connection behind `./strake console`
    pages/NAME  the files of a Cockpit package, installed as /usr/share/cockpit/NAME

Each other package is the backend of a page, which runs it as `/usr/lib/strake/console NAME`.
"""
