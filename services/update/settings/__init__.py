"""The update settings, in every form that users of CoreOS, Flatcar and Fedora CoreOS write.

A setting that limits updates or reboots is never dropped silently. It is obeyed, or else it becomes
a `RebootRestriction`, which turns automatic reboots off and appears in `strakectl status`.
Everything is read from the running system at each `load`, so it does not matter how a file got
there.

    merge        combines the sources below into the `Settings` of `model`
    demand       the rebuilders who must have reproduced a release
    update_conf  the syntax and the keys of update.conf
    units        masks, presets, conditions and drop-ins of the units that update and reboot
    unit_files   finds and parses the files of a unit, as systemd does
    zincati      Zincati's TOML fragments
    portable     rewrites update.conf for releases that cannot ask an update server
    host         the files and the service manager of the machine
"""

from services.update.settings.merge import from_values, load
from services.update.settings.model import Settings, SettingsError, Strategy
from services.update.settings.update_conf import parse

__all__ = ["Settings", "SettingsError", "Strategy", "from_values", "load", "parse"]
