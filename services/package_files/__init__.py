"""Makes the files of a brand's packages in /opt, /srv, /usr/local and /var/www follow the release.

Those places are on STATE, and the image has the files below /usr/share/factory. Each boot mounts an
overlay on a directory such as /opt/acme, with the image's files below and the directory itself
above. So it stores only what the machine has written, where any release finds it.

The layers, from top to bottom:

    __main__    what /usr/lib/strake/mount-packages runs
    mounts      the overlays, and links or copies where no overlay is possible
    leftovers   removes from STATE what would hide the image's files, but is not the machine's
    clashes     makes way where a file has become a directory, or the reverse
    var         the owners and modes of directories, and the copies in the rest of /var
    record      what this release and the earlier ones have shipped
"""
