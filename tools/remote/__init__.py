"""Remote execution of build steps over the Remote Execution API (REAPI), version 2.

With `./strake --remote URL`, Pants runs `dispatch` in place of the step driver. `action` turns the
step into a self-contained action, whose input tree (`merkle`) has the step's packages, a Python
interpreter and `entry`. `execution` sends the action through `client` to the server that `endpoint`
describes, follows its output, and retries it if the worker is lost.

`worker` is a server for a single host. `protocol` and `reapi.proto` describe the part of the API
that both sides use.
"""
