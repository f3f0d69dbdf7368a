"""The machine's side of `./strake push`. No image has this package.

`tools.push.session` sends `server` over SSH and runs it as root. That fetches the other modules
from the work tree as they are imported, so a machine can install an unsigned image only for someone
who is its root user already.

The parts, from top to bottom:

    image   writes a development image to the inactive slot
    layer   lays files over /usr and /etc until the next reboot, and restarts units
    facts   describes the machine and its units
    server  the calls from the host, and the requests for modules and data
"""
