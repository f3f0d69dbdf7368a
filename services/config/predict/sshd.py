"""Finds what keeps the SSH server from starting or from being reached.

sshd is socket-activated: ssh.socket decides the addresses and ports, so `Port` and `ListenAddress`
in sshd_config change nothing by themselves.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from services.config.notice import Notice, about_file, did_you_mean, misspelling_of
from services.config.predict.accounts import is_number
from services.config.predict.setup import ProvisionedMachine
from services.config.predict.sshd_config import Setting, SshdConfig, matches
from services.lib.systemd import unit_file

_FLAGS = """AllowAgentForwarding ChallengeResponseAuthentication DisableForwarding ExposeAuthInfo
    GSSAPIAuthentication GSSAPICleanupCredentials HostbasedAuthentication IgnoreUserKnownHosts
    KbdInteractiveAuthentication KerberosAuthentication PasswordAuthentication PermitEmptyPasswords
    PermitTTY PermitUserRC PrintLastLog PrintMotd PubkeyAuthentication RefuseConnection StrictModes
    TCPKeepAlive UseDNS UsePAM X11Forwarding X11UseLocalhost""".split()
_NUMBERS = "ClientAliveCountMax MaxAuthTries MaxSessions Port RequiredRSASize".split()
_CHOICES = {
    **dict.fromkeys(_FLAGS, "yes no"),
    "AddressFamily": "any inet inet6",
    "AllowTcpForwarding": "yes no all local remote",
    "Compression": "yes no delayed",
    "GatewayPorts": "yes no clientspecified",
    "LogLevel": "quiet silent fatal error info verbose debug debug1 debug2 debug3",
    "PermitRootLogin": "yes no prohibit-password without-password forced-commands-only",
}
_ALGORITHMS = {
    "Ciphers": r"3des-cbc|aes(128|192|256)-(cbc|ctr)"
    r"|(aes(128|256)-gcm|chacha20-poly1305)@openssh\.com",
    "KexAlgorithms": r"""
        diffie-hellman-group(1-sha1|14-sha(1|256)|1[68]-sha512|-exchange-sha(1|256))
        |ecdh-sha2-nistp(256|384|521)|curve25519-sha256(@libssh\.org)?
        |sntrup761x25519-sha512(@openssh\.com)?|mlkem768x25519-sha256""",
    "MACs": r"hmac-(sha1|md5|sha1-96|md5-96|sha2-256|sha2-512)(-etm@openssh\.com)?"
    r"|umac-(64|128)(-etm)?@openssh\.com",
}
KEYWORDS = (
    *_CHOICES,
    *_NUMBERS,
    *_ALGORITHMS,
    *"""AcceptEnv AllowGroups AllowStreamLocalForwarding AllowUsers AuthenticationMethods
    AuthorizedKeysCommand AuthorizedKeysCommandUser AuthorizedKeysFile AuthorizedPrincipalsCommand
    AuthorizedPrincipalsCommandUser AuthorizedPrincipalsFile Banner CASignatureAlgorithms
    ChannelTimeout ChrootDirectory ClientAliveInterval DebianBanner DenyGroups DenyUsers
    FingerprintHash ForceCommand GSSAPIKexAlgorithms GSSAPIKeyExchange GSSAPIStoreCredentialsOnRekey
    GSSAPIStrictAcceptorCheck HostCertificate HostKey HostKeyAgent HostKeyAlgorithms
    HostbasedAcceptedAlgorithms HostbasedUsesNameFromPacketOnly IPQoS IgnoreRhosts Include
    KerberosOrLocalPasswd KerberosTicketCleanup ListenAddress LogVerbose LoginGraceTime Match
    MaxStartups ModuliFile PAMServiceName PerSourceMaxStartups PerSourceNetBlockSize
    PerSourcePenalties PerSourcePenaltyExemptList PermitListen PermitOpen PermitTunnel
    PermitUserEnvironment PidFile PubkeyAcceptedAlgorithms PubkeyAuthOptions RDomain RekeyLimit
    RevokedKeys SecurityKeyProvider SetEnv SshdAuthPath SshdSessionPath StreamLocalBindMask
    StreamLocalBindUnlink Subsystem SyslogFacility TrustedUserCAKeys UnusedConnectionTimeout
    VersionAddendum X11DisplayOffset XAuthLocation

    AFSTokenPassing AuthorizedKeysFile2 CheckMail DSAAuthentication GSSAPICleanupCreds
    GSSAPIUseSessionCredCache GSSUseSessionCCache HostDSAKey HostbasedAcceptedKeyTypes KeepAlive
    KerberosGetAFSToken KerberosTGTPassing KeyRegenerationInterval PAMAuthenticationViaKbdInt
    PermitBlacklistedKeys Protocol PubkeyAcceptedKeyTypes RSAAuthentication ReverseMappingCheck
    RhostsAuthentication RhostsRSAAuthentication SKeyAuthentication ServerKeyBits UseLogin
    UsePrivilegeSeparation VerifyReverseMapping""".split(),
)
"""The keywords of OpenSSH 10 in Debian. The last block lists obsolete ones that it tolerates."""
_BY_KEY = {keyword.lower(): keyword for keyword in KEYWORDS}
_GLOBAL_ONLY = frozenset(
    """addressfamily ciphers compression hostkey hostkeyalgorithms kexalgorithms listenaddress macs
    maxstartups permituserenvironment port printlastlog printmotd strictmodes syslogfacility
    tcpkeepalive usedns usepam""".split()
)
_HOST_KEY = "/etc/ssh/ssh_host_ed25519_key"
"""The only host key that the machine generates."""
_NEEDS_FILE = {
    "forcecommand": "logins run nothing",
    "revokedkeys": "sshd refuses every key",
    "subsystem": "its clients fail: for scp and sftp, use internal-sftp",
}
"""The settings that name a file, each with what happens if the file is missing."""
_NO_SSH = "nobody can log in over SSH"
_DROP_IN = re.compile(r"/(?:etc|run)/systemd/system/sshd?(@?)\.service\.d/([^/]+\.conf)")
"""A drop-in for sshd. Group 1 is the "@" of the template unit, and group 2 the file name."""
_IMAGE_DROP_IN = "/strake.conf"
_PORT_OF_ADDRESS = r"(?:^[^:]+|\]):(\d+)$"
"""The port in a `ListenAddress` such as `10.0.0.5:2222` or `[::1]:2222`. A bare `::1` has none."""


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of the SSH server that affect all users."""
    config = SshdConfig(setup.machine)
    for setting in config.settings:
        if problem := _syntax_problem(setting):
            text = f"sshd does not start, so {_NO_SSH}: {setting} {problem}"
            yield about_file(setting.path, text, setting.keyword)
        else:
            yield from _missing_file(setting, setup)
    yield from _host_keys(setup, config)
    yield from _listener(setup, config)
    yield from _switches(setup)
    yield from _cleared_commands(setup)


def _syntax_problem(setting: Setting) -> str:
    """Return why sshd would refuse a line, as the end of a sentence, or "" if it is valid."""
    keyword = _BY_KEY.get(setting.key)
    if keyword is None:
        return f"is not a known option{did_you_mean(misspelling_of(setting.keyword, KEYWORDS))}"
    if not setting.words:
        return "lacks a value"
    if setting.match and setting.key in _GLOBAL_ONLY:
        return "is not allowed after a Match line"
    if keyword in _CHOICES and setting.value not in _CHOICES[keyword].split():
        return f"needs one of: {', '.join(_CHOICES[keyword].split())}"
    if keyword in _NUMBERS and not is_number(setting.value):
        return "needs a number"
    return _algorithm_problem(setting.value, _ALGORITHMS[keyword]) if keyword in _ALGORITHMS else ""


def _algorithm_problem(value: str, supported: str) -> str:
    # A list that begins with - removes algorithms, and may name unknown ones. A list that begins
    # with + or ^ adds algorithms to the defaults.
    if value.startswith("-"):
        return ""
    for name in value.lstrip("+^").split(","):
        if name and not re.fullmatch(supported, name, re.VERBOSE):
            return f"names {name}, which OpenSSH does not support"
    return ""


def _missing_file(setting: Setting, setup: ProvisionedMachine) -> Iterator[Notice]:
    """Report a setting of `_NEEDS_FILE` whose absolute path does not exist."""
    # In `Subsystem sftp /usr/lib64/misc/sftp-server`, the path comes after the subsystem's name.
    words = setting.words[1:] if setting.key == "subsystem" else setting.words
    if setting.key not in _NEEDS_FILE or not words or not words[0].startswith("/"):
        return
    # Configs for Flatcar name an sftp-server in /usr/lib64. `lacks` cannot judge that directory,
    # because the image's inventory does not list its files. So a file there is taken to be missing
    # unless the machine is seen to have it.
    is_foreign = words[0].startswith("/usr/lib64/") and not setup.machine.stat(words[0])
    if is_foreign or setup.lacks(words[0]):
        text = f"{setting}: {words[0]} does not exist, so {_NEEDS_FILE[setting.key]}"
        yield about_file(setting.path, text, setting.keyword)


def _host_keys(setup: ProvisionedMachine, config: SshdConfig) -> Iterator[Notice]:
    """Report host keys that are missing, that others can read, or whose type is not allowed."""
    named = config.all("hostkey")
    # Without any `HostKey`, sshd looks for its three default keys.
    paths = [word for setting in named for word in setting.words[:1]] or [
        _HOST_KEY.replace("ed25519", kind) for kind in ("ed25519", "ecdsa", "rsa")
    ]
    # `_HOST_KEY` is generated at boot, so it counts as present even if it does not exist yet.
    present = [path for path in paths if path == _HOST_KEY or not setup.lacks(path)]
    yield from _exposed_keys(present, setup)
    if not present:
        text = f"no host key exists, so {_NO_SSH}: the machine generates only {_HOST_KEY}"
        yield about_file(named[0].path, text, named[0].keyword)
    algorithms = config.first("hostkeyalgorithms")
    if algorithms and present == [_HOST_KEY] and not allows(algorithms, "ssh-ed25519"):
        text = f"{_NO_SSH}: {algorithms} excludes ssh-ed25519, the type of the only host key"
        yield about_file(algorithms.path, text, algorithms.keyword)


def _exposed_keys(present: Sequence[str], setup: ProvisionedMachine) -> Iterator[Notice]:
    machine = setup.machine
    exposed = [path for path in present if (node := machine.stat(path)) and node.mode & 0o077]
    consequence = f", so {_NO_SSH}" if len(exposed) == len(present) else ""
    for path in exposed:
        text = (
            f"sshd ignores the host key {path}, which others can read{consequence}: use mode 0600"
        )
        yield about_file(path, text)


def allows(algorithms: Setting, *names: str) -> bool:
    """Return whether a setting such as HostKeyAlgorithms allows any of the algorithms `names`.

    `names` must be among sshd's defaults. A list that begins with + or ^ adds to the defaults, and
    so allows them. A list that begins with - allows those that it does not match. Any other list
    allows those that it matches.
    """
    if algorithms.value.startswith(("+", "^")):
        return True
    patterns = algorithms.value.removeprefix("-").split(",")
    if algorithms.value.startswith("-"):
        return any(not matches([name], patterns) for name in names)
    return any(matches([name], patterns) for name in names)


def _listener(setup: ProvisionedMachine, config: SshdConfig) -> Iterator[Notice]:
    """Report if nothing listens for SSH, or if SSH listens where the config does not want it.

    The image has ssh.socket, which starts ssh.service. A config may instead run the service without
    a socket, which is called `standalone` here. It may also name sshd.socket or sshd.service.
    """
    units = setup.units
    sockets = [name for name in ("ssh.socket", "sshd.socket") if _is_listening(name, setup)]
    standalone = _runs_without_socket(setup)
    listens = [value for name in sockets for value in units.values(name, "Socket", "ListenStream")]
    # A notice's second argument lists the words by which its line in the config is found.
    stopped = tuple(name for name in setup.intent.stopped if name.startswith("ssh"))
    if not sockets and not standalone:
        yield Notice(f"{_NO_SSH}: ssh.socket is masked, disabled or stopped", stopped)
    elif sockets and not listens:
        text = f"{_NO_SSH}: {sockets[0]} has an empty ListenStream= and no port after it"
        yield Notice(text, ("ListenStream",))
    elif sockets[:1] == ["ssh.socket"] and units.is_masked("ssh.service"):
        yield Notice(f"{_NO_SSH}: ssh.service is masked", stopped)
    elif sockets and units.is_masked("sshd.service"):
        text = "masking sshd.service does not turn SSH off: mask sshd.socket, which listens for it"
        yield Notice(text, stopped)
    elif sockets and {"ssh.service", "sshd.service"}.intersection(stopped):
        text = "disabling sshd.service does not turn SSH off: mask sshd.socket, which starts it"
        yield Notice(text, stopped)
    if listens:
        yield from _ineffective_addresses(config, sockets[0], listens)
        yield from _other_ports(config, sockets[0], listens)


def _runs_without_socket(setup: ProvisionedMachine) -> bool:
    units = setup.units
    return not units.is_masked("ssh.service") and any(
        units.is_enabled(name) or name in setup.intent.started
        for name in ("ssh.service", "sshd.service")
    )


def _other_ports(config: SshdConfig, socket: str, listens: Sequence[str]) -> Iterator[Notice]:
    """Report the ports on which the socket listens besides those that sshd_config names.

    For example, sshd_config has `Port 2222`, and a drop-in adds `ListenStream=2222` without
    clearing the list. Port 22 is then still open.
    """
    named = config.all("port")
    wanted = {setting.value for setting in named}
    for setting in config.all("listenaddress"):
        wanted.update(re.findall(_PORT_OF_ADDRESS, setting.value))
    ports = {value.rpartition(":")[2] for value in listens}
    others = sorted(port for port in ports - wanted if port.isdigit())
    # If the socket lacks a wanted port, `_ineffective_addresses` reports that. Its advice also
    # closes the other ports, so a second notice is not needed.
    if others and wanted and wanted <= ports:
        setting = (*named, *config.all("listenaddress"))[0]
        text = (
            f"{setting} leaves port {', '.join(others)} open, because {socket} also listens there: "
            "begin its drop-in with an empty ListenStream="
        )
        yield about_file(setting.path, text, setting.keyword)


def _ineffective_addresses(
    config: SshdConfig, socket: str, listens: Sequence[str]
) -> Iterator[Notice]:
    """Yield each `Port` and `ListenAddress` on which the socket does not listen."""
    for setting in (*config.all("port"), *config.all("listenaddress")):
        if not _is_effective(setting, listens):
            text = (
                f"{setting} has no effect, because {socket} listens on {', '.join(listens)}: "
                f"add a drop-in to {socket} with an empty ListenStream= and "
                f"ListenStream={_as_listen_stream(setting)}"
            )
            yield about_file(setting.path, text, setting.keyword)


def _is_effective(setting: Setting, listens: Sequence[str]) -> bool:
    if setting.key == "port":
        return any(setting.value == value.rpartition(":")[2] for value in listens)
    return setting.value in ("0.0.0.0", "::") or any(setting.value in value for value in listens)


def _as_listen_stream(setting: Setting) -> str:
    """Return the value with a port: 10.0.0.5 becomes 10.0.0.5:22, and ::1 becomes [::1]:22."""
    address = setting.value
    if setting.key == "port" or re.search(r"(?:\.\d+|\]):\d+$", address):
        return address
    return f"[{address}]:22" if ":" in address else f"{address}:22"


def _is_listening(name: str, setup: ProvisionedMachine) -> bool:
    """Return whether the socket unit `name` will be active.

    In the image, sshd.socket is only an alias, for which the result is False. If the config has its
    own sshd.socket, provisioning starts that socket even if it is not enabled.
    """
    units = setup.units
    intent = setup.intent
    if units.real_name(name) != name or not units.path(name) or units.is_masked(name):
        return False
    if any(units.real_name(other) == name for other in _stopped_now(setup)):
        return False
    return units.is_enabled(name) or name in intent.started or name == "sshd.socket"


def _stopped_now(setup: ProvisionedMachine) -> tuple[str, ...]:
    """Return the units that are stopped on every boot, although they may be enabled.

    Only a cloud-config can do that, because Ignition is applied on the first boot alone.
    """
    return () if setup.intent.first_boot_only else setup.intent.stopped


def _cleared_commands(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Report the commands in the config's drop-ins for sshd that the image's drop-in clears.

    systemd reads drop-ins in the order of their names. `_IMAGE_DROP_IN` resets `ExecStart=`,
    and for ssh.service also `ExecStartPre=`. So these have no effect in 10-own.conf, but work in
    zz-10-own.conf.
    """
    for path, text in setup.texts.items():
        found = _DROP_IN.fullmatch(path)
        if not found or f"/{found[2]}" >= _IMAGE_DROP_IN:
            continue
        is_template = found[1] == "@"
        cleared = ("ExecStart",) if is_template else ("ExecStart", "ExecStartPre")
        for entry in unit_file.entries(text):
            if entry.key in cleared and entry.value:
                message = (
                    f"{path}: {entry.key}= has no effect, because a later drop-in of the image "
                    f"clears it: name yours zz-{found[2]}"
                )
                yield about_file(path, message, entry.key)


def _switches(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the files and masks that turn logins off."""
    for path, consequence in (
        ("/etc/ssh/sshd_not_to_be_run", _NO_SSH),
        ("/etc/nologin", "only root can log in"),
    ):
        if setup.machine.node(path):
            yield about_file(path, f"{consequence} while {path} exists")
    for name, reason in (
        ("strake-ssh-keys.service", "it generates the host key"),
        ("systemd-networkd.service", "it configures the network"),
    ):
        is_off = setup.units.is_masked(name) or name in _stopped_now(setup)
        must_be_enabled = name == "systemd-networkd.service"
        if is_off or (must_be_enabled and not setup.units.is_enabled(name)):
            yield Notice(f"{_NO_SSH} without {name}: {reason}", (name,))
    sources = re.search(r"^passwd:(.*)", setup.machine.text("/etc/nsswitch.conf"), re.MULTILINE)
    if sources and not {"files", "compat"} & set(sources[1].split()):
        text = 'only root can log in: the line "passwd:" in /etc/nsswitch.conf lacks "files"'
        yield about_file("/etc/nsswitch.conf", text)
