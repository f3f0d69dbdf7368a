"""Copy the user's pip settings into a config file for Pants.

    python3 build-support/pip_settings.py FILE

Pants runs pip without the PIP_* variables and the user's pip.conf, so pip sees only /etc/pip.conf.
This script writes the user's index, proxy and certificate settings to FILE. If none of them differs
from the system's settings, FILE is removed.

`https_proxy` and its relatives become pip's `proxy` setting. If Pants passed these variables on,
they would be part of every cache key, and tests would send their loopback requests to the proxy.

The script supports CPython 3.6 and later and uses only the standard library.
"""

import configparser
import contextlib
import ipaddress
import os
import sys
import urllib.parse
import urllib.request

SYSTEM_CONFIG = "/etc/pip.conf"
INDEX_SETTINGS = ("cert", "client-cert", "index-url", "no-index", "proxy", "trusted-host")
EXTRA_SOURCES = ("extra-index-url", "find-links")


def read(files):
    """Return the merged settings of pip config files. Later files take precedence."""
    found = {}
    for file in files:
        parser = configparser.RawConfigParser()
        parser.read(file, "utf-8")
        for section in ("global", "download", "install"):
            if parser.has_section(section):
                found.update(parser.items(section))
    return found


def proxy_for(index, env):
    """Return the proxy that the variables name for an index's URL, or "" to connect directly.

    Without a URL, this is about pip's default index, which is remote and uses HTTPS.
    """

    def variable(name):
        return env.get(name) or env.get(name.upper(), "")

    url = urllib.parse.urlsplit(index or "https:")
    if url.scheme not in ("http", "https") or _is_exempt(url, variable("no_proxy")):
        return ""
    return variable(url.scheme + "_proxy") or variable("all_proxy")


def _is_exempt(url, no_proxy):
    for entry in no_proxy.split(","):
        with contextlib.suppress(ValueError):
            if ipaddress.ip_address(url.hostname) in ipaddress.ip_network(entry.strip(), False):
                return True
    host = url.netloc.rpartition("@")[2]
    return urllib.request.proxy_bypass_environment(host, {"no": no_proxy})


def settings(env, system_config=SYSTEM_CONFIG):
    """Return the pip settings that sandboxed steps cannot see. The environment overrides files."""
    home = env.get("HOME", "")
    config = env.get("XDG_CONFIG_HOME") or home + "/.config"
    files = [home + "/.pip/pip.conf", config + "/pip/pip.conf"]
    if os.path.exists(env.get("PIP_CONFIG_FILE", "")):
        files = [env["PIP_CONFIG_FILE"]]
    found = read(files)
    for name in INDEX_SETTINGS + EXTRA_SOURCES:
        value = env.get("PIP_" + name.upper().replace("-", "_"))
        if value:
            found[name] = value
    known = read([system_config])
    proxy = proxy_for(found.get("index-url") or known.get("index-url"), env)
    if proxy and "proxy" not in known:
        found.setdefault("proxy", proxy)
    if all(found.get(name) in (None, known.get(name)) for name in INDEX_SETTINGS):
        return {}
    return {name: found[name] for name in INDEX_SETTINGS + EXTRA_SOURCES if name in found}


def main(target):
    """Write the file atomically, or remove it if there are no settings."""
    parser = configparser.RawConfigParser()
    parser["global"] = settings(os.environ)
    if not parser["global"]:
        if os.path.exists(target):
            os.unlink(target)
        return
    temporary = f"{target}.{os.getpid()}"
    with open(temporary, "w", encoding="utf-8") as file:
        os.fchmod(file.fileno(), 0o600)  # The URLs may contain passwords.
        parser.write(file)
    os.replace(temporary, target)


if __name__ == "__main__":
    main(*sys.argv[1:])
