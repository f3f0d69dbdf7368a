"""What to do instead of a key that a cloud-config does not have."""

from __future__ import annotations

from collections.abc import Mapping

from services.config import spelling
from services.config.cloudconfig import keys
from services.config.cloudconfig.keys import Key

_UNIT = "write a unit below coreos.units, or a script that begins with #!"
_PACKAGES = "there are no packages here: run a container, or put a program into /opt/bin"
_DISKS = "Ignition and Butane set up disks; write a .mount unit for a file system that is there"
_PASSWORD = "give the user a hash with passwd"

_CLOUD_INIT = {
    _UNIT: "bootcmd runcmd ansible chef puppet salt_minion mcollective swap",
    _PACKAGES: """packages package_update package_upgrade package_reboot_if_required apt apt_update
        apt_upgrade apt_sources yum_repos yum_repo_dir zypper snap snappy rh_subscription""",
    _DISKS: "disk_setup fs_setup mounts mount_default_fields",
    _PASSWORD: "chpasswd password plain_text_passwd hashed_passwd",
    "the file system grows by itself": "growpart resize_rootfs",
    "write /etc/systemd/timesyncd.conf with write_files": "ntp",
    "write a unit that calls timedatectl set-timezone": "timezone",
    "write_files can put a file into /etc/ssl/certs": "ca_certs",
    "keys are made at the first start": "ssh_keys ssh_deletekeys ssh_genkeytypes",
    "passwords do not let in over SSH": "ssh_pwauth",
    "root does not log in over SSH": "disable_root",
    "write the keys into ssh_authorized_keys": "ssh_import_id",
    "put the user into the group sudo": "sudo",
    "without passwd, no password lets in": "lock_passwd",
    "write hostname": "fqdn preserve_hostname prefer_fqdn_over_hostname",
    "write coreos": "flatcar container_linux",
    "the numbers of new users follow each other": "uid",
    "a file is replaced as a whole: write all of its lines": "append",
    "write the content itself": "source",
    "files are written after users": "defer",
    "cloud-init is not here": """cloud_config_modules cloud_init_modules cloud_final_modules
        datasource datasource_list final_message manage_resolv_conf merge_how merge_type output
        phone_home power_state system_info""",
}


def hint(name: str, known: Mapping[str, Key]) -> str:
    """What may help with an unknown key, where the known ones belong; "" where nothing does."""
    if known is keys.CLOUD_CONFIG and name in keys.COREOS:
        return "it belongs under coreos"
    if known is not keys.CLOUD_CONFIG and name in keys.CLOUD_CONFIG:
        return "it belongs at the top, without indentation"
    for cure, names in _CLOUD_INIT.items():
        if name in names.split():
            return cure
    near = spelling.closest(name, known)
    return near and f'did you mean "{near}"?'
