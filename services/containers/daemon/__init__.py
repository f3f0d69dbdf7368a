"""Run the API's server on a host.

The parts, from top to bottom:

    stdio       `gear dial-stdio`, which the ssh transport runs on the host
    activation  sets up the socket unit on a host that does not ship it
    ca          creates the certificates of `gear tls` on the user's machine
    tls_routes  installs certificates on a host, and opens or closes the API's TCP port
    one_off     `POST /jobs`: run a container once, as a transient unit
    version     gear's version, and `GET /version`
"""
