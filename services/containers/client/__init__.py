"""The client of gear's API, for this machine and for others.

`Client` picks a transport for each host: a call in this process for root, the Unix socket for other
users, and ssh or mutual TLS for other machines. The last three all speak HTTP.

The parts, from top to bottom:

    logins          passes the caller's registry login to a host
    projects        finds the containers of a Compose project
    client          sends requests to any host, and works on several hosts at once
    transports      chooses how to reach a host, and connects to the Unix socket or the TLS port
    ssh             reaches a host's API through the user's own `ssh`, with its configuration and
                    its agent
    http_transport  carries requests as HTTP over any kind of connection, and retries when it breaks
    locator         geard's locators: `[KIND://][HOST/]NAME`, where HOST is `[USER@]ADDRESS[:PORT]`
"""

from services.containers.client.client import Client, Outcome
from services.containers.client.locator import LOCAL, Host, Locator, parse_host, parse_locator

__all__ = ["LOCAL", "Client", "Host", "Locator", "Outcome", "parse_host", "parse_locator"]
