"""The machine's way to its update repository.

The parts, from top to bottom:

    published      opens a verified session, and downloads other artifacts of a release
    first_channel
                chooses the channel of a newly installed machine
    sources        chooses the web server, registry or directory
    origin, media  the source that one command names; handing its directory to the agent
"""
