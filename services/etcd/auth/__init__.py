"""Authentication and role-based access control, as in etcd's auth package.

The parts, from top to bottom:

    store       the replicated auth store: changed by raft entries, checks permissions
    tokens      the token provider interface, and simple tokens
    ranges      key sets, used to check whether permissions cover a request
    jwt_tokens  JSON Web Tokens
    model       immutable users, roles and permissions
    passwords   bcrypt hashing, to be run outside the event loop
    errors      the error for an invalid `--auth-token`

A password is hashed before it is proposed, and verified before a token is proposed, so the raft
log never contains a plaintext password. `store` is deterministic and does no I/O. Functions that
need the current time take it as an argument.
"""
