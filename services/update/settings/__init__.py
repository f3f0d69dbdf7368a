"""The update settings, in every form that users of CoreOS, Flatcar and Fedora CoreOS write.

A setting that limits updates or reboots is never dropped silently. It is obeyed, or else it becomes
a `RebootRestriction`, which turns automatic reboots off and appears in `strakectl status`.
Everything is read from the running system at each `load`, so it does not matter how a file got
there.

The parts, from top to bottom:

    portable     rewrites update.conf for releases that cannot ask an update server
    merge        combines the sources below into the `Settings` of `model`
    units        masks, presets, conditions and drop-ins of the units that update and reboot
    rebuilder_policy
                 the rebuilders who must have reproduced a release
    unit_files   finds and parses the files of a unit, as systemd does
    zincati      Zincati's TOML fragments
    update_conf  the syntax and the keys of update.conf
    secrets      makes a file with a password or a token readable by root alone
    host         the files and the service manager of the machine
    model        the merged settings, and how they decide the channel and the server
    urls         the kinds of URL that SERVER may name
    errors       invalid settings, and the restrictions on automatic updates and reboots
"""

from services.update.settings.errors import SettingsError
from services.update.settings.merge import from_values, load
from services.update.settings.model import Settings, Strategy
from services.update.settings.update_conf import parse

__all__ = ["Settings", "SettingsError", "Strategy", "from_values", "load", "parse"]
