"""Hands a person's own settings of pip over to the build tool.

    python3 build-support/pip_settings.py FILE

Steps of the build tool run pip without its variables and without the person's pip.conf; of all
settings they see those of the machine alone. What else decides where packages come from is
written to FILE, a pip.conf for these steps. Without such settings there is no FILE.

Any CPython since 3.6 runs this, with its standard library alone.
"""

import configparser
import os
import sys

MACHINE = "/etc/pip.conf"
DECIDING = ("cert", "client-cert", "index-url", "no-index", "proxy", "trusted-host")
OTHERS = ("extra-index-url", "find-links")


def read(files):
    """The settings of these files by name; later files win."""
    found = {}
    for file in files:
        parser = configparser.RawConfigParser()
        parser.read(file, "utf-8")
        for section in ("global", "download", "install"):
            if parser.has_section(section):
                found.update(parser.items(section))
    return found


def settings(env, machine=MACHINE):
    """What steps would miss; variables first, as with pip."""
    home = env.get("HOME", "")
    config = env.get("XDG_CONFIG_HOME") or home + "/.config"
    files = [home + "/.pip/pip.conf", config + "/pip/pip.conf"]
    if os.path.exists(env.get("PIP_CONFIG_FILE", "")):
        files = [env["PIP_CONFIG_FILE"]]
    found = read(files)
    for name in DECIDING + OTHERS:
        value = env.get("PIP_" + name.upper().replace("-", "_"))
        if value:
            found[name] = value
    known = read([machine])
    if all(found.get(name) in (None, known.get(name)) for name in DECIDING):
        return {}
    return {name: found[name] for name in DECIDING + OTHERS if name in found}


def main(target):
    """Write the file, whole, or remove it."""
    parser = configparser.RawConfigParser()
    parser["global"] = settings(os.environ)
    if not parser["global"]:
        if os.path.exists(target):
            os.unlink(target)
        return
    draft = f"{target}.{os.getpid()}"
    with open(draft, "w", encoding="utf-8") as file:
        parser.write(file)
    os.replace(draft, target)


if __name__ == "__main__":
    main(*sys.argv[1:])
