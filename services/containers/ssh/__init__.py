"""ssh logins that lead into one container or to one Git repository, and nowhere else.

`routes` gives keys to the `accounts`. Each key is restricted to one command, which runs `session`
as root through sudo. `session` learns the account from sudo, checks the key again, and runs `podman
exec` or `git`. If gear is missing, as after a rollback of the OS, that command fails and the login
ends.

The parts, from top to bottom:

    session     `gear ssh-session`: what a login of ctr-NAME or git-NAME runs, as root
    git         runs Git for a client that has logged in to a repository's account
    connection  notices that an ssh client has left
    routes      PUT, GET and DELETE /keys, and the findings of `gear clean`
"""
