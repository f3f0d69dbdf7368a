"""The etcd v2 API, served from the same store as the v3 API.

The parts, from top to bottom:

    router     `V2Api`, which serves everything under `/v2/` on one member
    keys_api   `/v2/keys` over HTTP
    migrate    the import of an upstream v2 store
    admin      `/v2/members`, `/v2/machines`, `/v2/stats` and `/v2/auth`
    store      v2 keys, directories, TTLs and watches, mapped onto v3 keys and transactions
    client     a synchronous client
    responses  the responses that all v2 endpoints share, and JSON as Go's `encoding/json` writes it

Every member imports `store.expiry`. The HTTP side is imported only with `--enable-v2`.
"""
