"""The command lines of the differential test, in order, for a fresh one-member cluster.

`LINE <<< TEXT` gives TEXT as stdin, with `\\n` for a line break. `$INDEX` is the last
Modified-Index that `set` printed. `$URL` is the client URL, and nothing listens on `$DEAD`.
"""

from __future__ import annotations

USAGE = """
    --nope ls
    --timeout soon ls
    --debug=maybe ls
    ---debug ls
    nope
    help nope
    member nope
    member --nope
    member list --nope
    set --nope a b
    set a b --ttl soon
    set a b --ttl 99999999999999999999
    ls -r --recursive
    ls -o json
    ls -rp
    get
    set
    set /a
    mk /a
    update /a
    mkdir
    rm
    rmdir
    updatedir
    watch
    exec-watch /a
"""

CONNECTION = """
    -C $DEAD get /a
    -C $DEAD member list
    -C $DEAD --no-sync get /a
    -C $DEAD --no-sync rm /a
    -C $DEAD --no-sync mk /a b
    -C $DEAD --no-sync user list
    -C $DEAD cluster-health
    -C $DEAD,$URL get /a
    -C $DEAD --endpoint $URL get /a
    --endpoint $DEAD -endpoints=$URL get /a
    -C ftp://127.0.0.1:1 get /a
    -C http://127.0.0.1:port get /a
    -C unix://no-socket:0 get /a
    -C $URL/elsewhere get /a
    -C $URL/elsewhere member list
    -C $URL/elsewhere user list
    --total-timeout 0 get /a
    --ca-file /nonexistent get /a
    --cert-file /dev/null get /a
    --debug --no-sync get /a --quorum
    --debug set '/debug/a b?%é+:@&=$,;!*' 'x y~*&' --swap-with-value 'p q' --ttl 5
    --debug role get nobody
    cluster-health
"""

KEYS = r"""
    ls
    get /
    set / value
    rm --recursive /
    set /message Hello
    get message
    get //message/ -sort -q
    -o extended get /message
    -o json get /message
    -o json get /missing
    -o xml get /message
    set /message Hi --swap-with-value Nope
    set /message Hi --swap-with-index 99999
    -o extended set /message Hi --swap-with-value Hello
    -o json set /message Ho --swap-with-index=$INDEX
    set /message/below x
    set /empty ''
    -o json get /empty
    set /negative -5
    set -- /dashes --ttl
    set /first two three
    set /stdin <<< two\nlines\n
    get /stdin
    set /text '<a href="x">\b é 日本 + %20 &amp;</a>'
    -o json get /text
    -o extended set /ttl value --ttl 0x400
    -o json set -ttl=1024 /ttl value
    mk /message again
    mk /made one
    -o json mk /made/below one
    -o extended mk --in-order /queue job
    update /missing value
    -o json update /made two
    update /made <<< three
    mkdir /dir
    mkdir /dir
    mkdir /message
    -o json mkdir /dir/sub --ttl 1024
    -o extended setdir /dir/other
    setdir /dir
    setdir /first
    updatedir /missing
    set /dir value
    set /dir/sub/key value
    set /dir/_hidden value
    get /dir
    ls /dir --sort
    ls --sort -p -r /dir
    ls /dir/other
    ls /message
    ls /missing
    -o json ls /dir --sort --recursive
    -o extended ls /dir
    rm /dir
    rm /dir --dir
    rmdir /dir
    rmdir /dir/other
    -o json rmdir /first
    rmdir /empty
    rm /missing
    rm /made --with-value nope
    rm /made --with-index 99999
    rm /made --with-value three
    -o extended rm /negative
    -o json rm /dashes
    rm /message
    rm -r /dir
"""

WATCH = """
    -o extended set /watched/key one
    mkdir /watched/dir
    set /watched/key two
    rm /watched/key
    watch /watched/key --after-index $INDEX
    -o json watch --after-index $INDEX /watched -r
    -o extended watch --after-index $INDEX /watched/key
    watch --after-index $INDEX --recursive /watched
"""

MEMBERS = """
    member list
    member list extra
    member add one
    member add one peer
    member add one http://peer
    member add one http://127.0.0.1:1/path
    member update 1
    member update 1 http://127.0.0.1:1
    member remove
    member remove 1
"""

AUTH = r"""
    user list
    auth enable
    auth disable
    auth enable now
    user add
    user add root:secret
    user add bob <<< hunter2\n
    user add empty <<< \n
    user get nobody
    user remove nobody
    role add
    role add apps
    role add apps
    role add other
    role add third
    role get apps
    role grant apps
    role grant apps --path apps --read
    role grant apps --path /apps
    role grant apps --path /apps --read --write
    role grant nobody --path /apps --read
    role grant apps --path '/apps/*' --rw
    role grant apps -path /shared -read
    role grant apps --path /shared --read
    role get apps
    role revoke apps --path '/apps/*' --write
    role revoke apps --path /never --write
    role get apps
    user grant bob
    user grant bob --roles apps
    user grant bob --roles apps
    user get bob
    user grant bob --roles other --roles third
    user get bob
    user list
    auth enable
    user list
    role list
    -u root:secret role list
    -u root:secret role revoke guest --path '/*' --readwrite
    get /shared
    -u bob:wrong get /shared
    -u bob get /shared <<< hunter2\r\n
    -u bob:hunter2 set /shared value
    -u root set /shared <<< secret\nvalue
    -u root:secret user passwd bob <<< changed\n
    --username bob:changed get /shared
    -u root:secret user revoke bob --roles apps
    -u root:secret user remove root
    -u root:secret auth disable
    user remove bob
    role remove apps
    role remove apps
"""

# The cluster has no quorum after this.
NEW_MEMBER = """
    member add two $DEAD
"""

SCENARIO = {
    name: [line.strip() for line in text.strip().splitlines()]
    for name, text in {
        "usage": USAGE,
        "connection": CONNECTION,
        "keys": KEYS,
        "watch": WATCH,
        "members": MEMBERS,
        "auth": AUTH,
        "new member": NEW_MEMBER,
    }.items()
}
