"""The etcd v2 API, served from the same store as the v3 API.

    store     v2 keys, directories, TTLs and watches, mapped onto v3 keys and transactions
    keys_api  `/v2/keys` over HTTP
    admin     `/v2/members`, `/v2/machines`, `/v2/stats` and `/v2/auth`
    client    a synchronous client
    migrate   the import of an upstream v2 store

Every member imports `store.expiry`. The HTTP side is imported only with `--enable-v2`.
"""
