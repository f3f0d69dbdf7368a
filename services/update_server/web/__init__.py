"""The web interface: static HTML, CSS and ES modules that call the REST API like any other client.

The parts, from top to bottom:

    serving  the routes, with the Content Security Policy
    brand    the name, colour and logo, from the repository's download page or from flags

`static/` has the pages. `app.js` routes and refreshes them, and `dom.js` inserts all data as text.
"""

from services.update_server.web.brand import Brand
from services.update_server.web.serving import routes

__all__ = ["Brand", "routes"]
