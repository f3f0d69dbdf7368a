"""Run the API's server on a host.

`commands` has `gear daemon`, and `stdio` the far end of the ssh transport. `gear tls` creates
certificates on the user's machine (`authority`, `tls_command`), and `tls_routes` installs them on
a host. `activation` sets up the socket unit, and `one_off` has the route that runs a job.
"""
