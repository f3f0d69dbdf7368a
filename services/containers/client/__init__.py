"""The client of gear's API, for this machine and for others.

`locator` parses `HOST/NAME`. `Client` picks a transport for each host: a call in this process for
root, the Unix socket for other users, and ssh or mutual TLS for other machines. The last three all
speak HTTP through a `connection`.
"""

from services.containers.client.client import Client, Outcome
from services.containers.client.locator import LOCAL, Host, Locator, parse_host, parse_locator

__all__ = ["LOCAL", "Client", "Host", "Locator", "Outcome", "parse_host", "parse_locator"]
