"""What `--help` says about each flag.

A key is the flag as the help shows it. Its description says what this rkt does with the flag.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable, Mapping

from services.containers.rkt.options import REFUSED_FLAGS

_WIDTH = 100
_COLUMN = 35
_STAGE1 = "the same as --stage1-name"
_GLOBAL = {
    "debug": "make `rkt run` print its `podman create` commands; the other commands ignore it",
    "dir=DIR": "the directory for the records of pods and images (default: /var/lib/rkt)",
    "help": "show this help",
    "insecure-options=CHECK,...": (
        "turn off checks. `image`: signatures, except those that the machine's rules require."
        " `tls`: certificates of registries and image servers. `http`: allow registries without"
        " TLS, and logins over HTTP. `pubkey`: HTTPS and certificates for keys. `ondisk` is"
        " ignored. `all-fetch` is these five. `capabilities`, `paths` and `seccomp` give apps all"
        " capabilities, unmasked paths and all system calls, and `all-run` is these three. `all`"
        " is every check, and `none` is no check"
    ),
    "insecure-skip-verify": "the same as --insecure-options=all-fetch",
    "local-config=DIR": "keys and logins that override --system-config (default: /etc/rkt)",
    "system-config=DIR": "the system's trusted keys and logins (default: /usr/lib/rkt)",
    "trust-keys-from-https": (
        "trust a key from an HTTPS URL without asking, and fetch quay.io/NAME without a"
        " signature, unless the machine's rules require one"
    ),
    "user-config=DIR": "keys and logins that override --local-config",
}
_FETCH = {
    "no-store": "the same as --pull-policy=update",
    "signature=FILE|URL": "after an ACI file: its signature (default: IMAGE.asc); refused after"
    " a Docker image",
    "store-only": "the same as --pull-policy=never",
}
_PULL_POLICY = "download an image `never`, only if it is `new`, or always, to `update` it"
_FORMAT = {
    "format=FORMAT": "print `json` or `json-pretty` instead of text",
    "json": "the same as --format=json",
}
_LIST = {**_FORMAT, "no-legend": "leave out the table's header"}
_UUID = {"uuid-file=FILE": "read the pod's UUID from this file, instead of an argument"}
_RUN = {
    "annotation=NAME=VALUE": "after an image: add an annotation to the app's container",
    "cap-remove=CAP,...": "the same as --caps-remove",
    "cap-retain=CAP,...": "the same as --caps-retain",
    "caps-remove=CAP,...": "after an image: give the app the default capabilities except these",
    "caps-retain=CAP,...": "after an image: give the app only these capabilities",
    "cpu=CORES": "after an image: the app's CPU limit, such as 2 or 500m",
    "cpu-shares=WEIGHT": "after an image: the app's relative share of CPU time",
    "dns=IP,...": "the pod's name servers; `host`, the default, uses those of the host",
    "dns-domain=DOMAIN": "the DNS search domain; ignored if --dns-search is given",
    "dns-opt=OPTION,...": "options for the pod's resolv.conf",
    "dns-search=DOMAIN,...": "the pod's DNS search domains",
    "environment=NAME=VALUE": "after an image: set a variable for the app, overriding --set-env",
    "exec=PROGRAM": "after an image: run this instead of the image's whole command",
    "group=GROUP": "after an image: the app's group, as a name or GID; a path is refused",
    "hostname=NAME": "the pod's hostname (default: rkt-UUID, or the host's with stage1-fly)",
    "hosts-entry=IP=NAME,...": "add to the pod's /etc/hosts, which starts as a copy of the"
    " host's; the value `host` is ignored",
    "inherit-env": "pass rkt's environment to the apps; an image's own variables override it",
    "interactive": "connect standard input and the terminal to the app; takes only one image",
    "ipc=MODE": "the IPC namespace: `private`, the host's with `parent`, or `auto` (the default),"
    " which is private except with stage1-fly",
    "memory=SIZE": "after an image: the app's memory limit, such as 50M or 16Mi",
    "mount=volume=NAME,target=PATH": "mount a volume: in every app, or after an image, in that app",
    "name=NAME": "after an image: the app's name (default: the last part of the image's name)",
    "net[=NETWORK,...]": "`default` (or `all`) for podman's default network, `host`, `none`, or a"
    " podman network as NAME[:IP=ADDRESS]; `default-restricted` is refused",
    "no-overlay": "ignored",
    "oom-score-adj=NUMBER": "after an image: the app's OOM score adjustment, from -1000 to 1000",
    "oom-score-adjust=NUMBER": "the same as --oom-score-adj",
    "port=NAME:[HOSTIP:]HOSTPORT": "publish a port that an image declares, such as 80-tcp:8080;"
    " ignored, with a warning, if the pod has no network of its own",
    "pull-policy=POLICY": f"{_PULL_POLICY} (default: new)",
    "readonly-rootfs": "after an image: make the app's root file system read-only",
    "set-env=NAME=VALUE": "set a variable for all apps, overriding --set-env-file",
    "set-env-file=FILE": "set variables for all apps, from a file of NAME=VALUE lines",
    "stage1-from-dir=NAME": _STAGE1,
    "stage1-hash=NAME": f"{_STAGE1}, so an actual hash is refused",
    "stage1-image=NAME": _STAGE1,
    "stage1-name=NAME": "choose the isolation by name; no stage 1 image is loaded. A name with"
    " stage1-coreos, stage1-host or stage1-src gives the usual containers. stage1-fly gives one"
    " privileged container in the host's namespaces, and ignores --net. Any other is refused",
    "stage1-path=NAME": _STAGE1,
    "stage1-url=NAME": _STAGE1,
    "supplementary-gids=GID,...": "after an image: the app's supplementary groups",
    "user=USER": "after an image: the app's user, as a name or UID; a path is refused",
    "user-annotation=NAME=VALUE": "the same as --annotation",
    "user-label=NAME=VALUE": "after an image: add a label to the app's container",
    "uuid-file-save=FILE": "write the pod's UUID to this file",
    "volume=NAME,kind=KIND,...": "define a volume: kind=host with source=/PATH, or kind=empty with"
    " optional mode=, uid= and gid=. Both take readOnly= and recursive=",
    "working-dir=DIR": "after an image: the app's working directory",
}
_BY_COMMAND: Mapping[str, Mapping[str, str]] = {
    "": _GLOBAL,
    "fetch": {
        **_FETCH,
        "full": "print whole image IDs",
        "pull-policy=POLICY": f"{_PULL_POLICY} (default: update)",
    },
    "run": {**_FETCH, **_RUN},
    "list": {**_LIST, "full": "show whole UUIDs, image IDs and exact times"},
    "status": {
        **_FORMAT,
        **_UUID,
        "wait[=DURATION]": "wait until the pod has exited, and fail after DURATION, such as 30s",
        "wait-ready[=DURATION]": "wait until the pod has started, and fail after DURATION",
    },
    "enter": {"app=NAME": "the app to enter; required if the pod has several"},
    "stop": {**_UUID, "force": "kill the apps at once"},
    "rm": _UUID,
    "gc": {
        "expire-prepared=DURATION": "ignored, because there is no `rkt prepare`",
        "grace-period=DURATION": "keep an exited pod for this long after `rkt gc` has marked it as"
        " garbage (default: 30m)",
        "mark-only": "mark exited pods as garbage, and remove none",
    },
    "trust": {
        "insecure-allow-http": "allow a KEY that is an http:// URL",
        "prefix=PREFIX": "trust the keys for images at or below a name, such as example.com/app",
        "root": "trust the keys for all ACI files; give either this or --prefix",
        "skip-fingerprint-review": "do not ask to confirm each key's fingerprint",
    },
    "image list": {
        **_LIST,
        "fields=FIELD,...": "the table's columns: id, name, size, importtime, lastused"
        " (default: all)",
        "full": "show whole IDs, sizes in bytes and exact times",
    },
    "image cat-manifest": {
        "pretty-print[=false]": "indent the JSON (the default), or with false, print one line"
    },
    "image gc": {"grace-period=DURATION": "keep images used within this time (default: 24h)"},
}


def section(title: str, command: str, names: Iterable[str]) -> str:
    """Return the help for some flags of a command, or "" if there are none.

    The command "" has the global flags.
    """
    rows = {flag: (flag, f"refused: {hint}") for flag, hint in REFUSED_FLAGS.items()}
    for shown, text in _BY_COMMAND.get(command, {}).items():
        rows[re.split(r"[=\[]", shown)[0]] = (shown, text)
    lines = [_entry(*rows[name]) for name in sorted(names)]
    return "\n".join([f"{title}:", *lines]) if lines else ""


def _entry(shown: str, text: str) -> str:
    start = f"  --{shown}  ".ljust(_COLUMN)
    return textwrap.fill(
        text, _WIDTH, initial_indent=start, subsequent_indent=" " * _COLUMN, break_on_hyphens=False
    )
