"""Who belongs to a secure cluster: join tokens, certificates, eviction and the CA's rotation.

The parts, from top to bottom:

    feature, member_feature  the tasks in fleetd, on every machine and on members
    routes                   the HTTP API of members
    leader                   finishes evictions and rotations
    tokens, users, roles     the administrator's commands for join tokens, people and machines'
                             roles
    admission                responds to machines and people who join or renew
    eviction, rotation       the commands that evict a machine and replace the CA
    bootstrap                prepares etcd on a member
    renewal                  keeps every machine's certificates, CA bundle and members' addresses
                             current
    member                   the identity and the access to etcd that members work with
    grants                   the commands for the keys that applications on workers may use
    credentials              obtains a machine's certificates
    signing, own_ca          the child process that signs; derives the CA from the owner's
    certificates             stores the certificates of a member
    joining, proof           the client of `admission`; shows that a client has its private key
    member_health            finds the members that are out of etcd
    directory                keeps a member's copy of the records current
    seed                     the secret file with which a machine joins
    records                  what is stored in etcd
    etcd_auth, etcd_members  change etcd's users, roles and members
    permissions              what a worker may do in etcd
    signer, certificate      run `signing`; read the few fields of a certificate that fleetd needs
    issuer                   the CA, and the certificates that it signs
    wire                     numbers and times in the JSON of the routes
    token                    join tokens: one string with everything that a machine needs to join a
                             cluster

fleetd does not import `signing`, `own_ca` or `issuer`, because they need `cryptography`.
"""
