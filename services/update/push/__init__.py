"""The machine's side of `./strake push`. No image has this package.

`tools.push.session` sends `server` over SSH and runs it as root. `server` fetches the other modules
from the developer's work tree as they are imported. The code that installs unsigned images is thus
never stored on a machine, and only someone who is root there already can run it.

The *host* is the developer's computer, which calls these modules' functions over SSH. Their
parameter `read` yields the data that the host offers under a name.

The parts, from top to bottom:

    image   writes a development image to the inactive slot
    layer   lays files over /usr and /etc until the next reboot, and restarts units
    facts   describes the machine and its units
    server  the calls from the host, and the requests for modules and data
"""
