"""Finds commands in units and scripts that work on Flatcar or Fedora CoreOS, but not here.

Shell code is not parsed. Where a command can begin, a well-known program that the image lacks gets
a warning. Any other word that is no program of the image gets a note.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.desired import Level
from services.config.notice import Notice, about_file
from services.config.predict import kernel_features, script_operands
from services.config.predict.setup import ProvisionedMachine

_COMMAND = re.compile(
    r"""(?:^[ \t]*+(?P<unit>Exec(?:Condition|Reload|St\w+)=[-@:+!]*)?|[;&|(`]|(?<=sh)\ -\w*c\ +["'])
    [ \t]*+(?P<prefixes>(?:(?:exec|if|elif|then|else|do|while|until|time|!|\{|\w+=[\w./:-]*+
        |(?:(?:/usr)?/s?bin/)?
        (?:sudo|env|timeout|xargs|nice|ionice|nohup|setsid|stdbuf|runuser|retry\w*+
            |systemd-(?:run|inhibit|cat)|flock(?:[ \t]++[-\d]\S*+){0,4}[ \t]++\S++)
        (?:[ \t]++(?:-[ugpt][ \t]++\S++|[-\d]\S*+)){0,8}+)[ \t]++){0,8})
    (?:(?:/usr)?/s?bin/)?(?P<program>[a-z][\w.-]*+)(?=(?P<rest>[ \t][^;&|\n]{0,1000}|$|[;)"']))""",
    re.MULTILINE | re.VERBOSE,
)
"""A command, at the start of a line or after an operator or `sh -c`.

In `ExecStart=/usr/bin/sudo wget -q URL`, `unit` is "ExecStart=", `prefixes` is "/usr/bin/sudo ",
`program` is "wget", and `rest` is " -q URL".
"""
_IN_CONTAINER = re.compile(
    r"""\b(?:(?:docker|podman) (?:run|exec|create)|toolbox) (?:'[^']*+'|"[^"]*+"|[^;&|\n'"])*+"""
    r"|^(?:Exec|Health\w+|Environment)=.*",
    re.MULTILINE,
)
"""The commands that run in a container, which has programs of its own.

These are the arguments of `docker run` and the like, and the settings of a Quadlet file.
"""
_QUOTED_WORD = re.compile(r"'([\w./-]+)'")
_WRITABLE_DIRECTORIES = ("/usr/local/bin", "/usr/local/sbin", "/opt/bin")
_DIRECTORIES = ("/usr/bin", "/usr/sbin", *_WRITABLE_DIRECTORIES)
_ELSEWHERE = "run it in a container or with `toolbox`, or put it in /opt/bin or in an extension"
_PROGRAMS = {
    "apt apt-get bootc dnf ostree rpm yum": "there is no package manager",
    "bootupctl flatcar-update grubby": "strakectl updates the system and its boot loader",
    "btrfs iscsiadm lvcreate mdadm mkfs.btrfs mkfs.xfs pvcreate vgcreate": "use the metal flavor",
    "containerd crictl ctr dockerd runc": "see the extensions docker and kubernetes",
    "firewall-cmd": "use nft or iptables",
    "nmcli nmstatectl": "use files in /etc/systemd/network",
    "restorecon semanage semodule setenforce setsebool": "the SELinux policy is fixed",
    "wget": "use curl",
    "alternatives bzip2 chronyc dig ethtool gpg ifconfig ipset ipvsadm lsof nc ncat netstat "
    "afterburn arping bc brctl conntrack envsubst gawk growpart killall lspci lsusb nslookup nvme "
    "strace tcpdump traceroute uuidgen xfs_growfs "
    "parted sgdisk skopeo socat unzip xz zstd": _ELSEWHERE,
}
"""The well-known programs that the image may lack, in groups that get the same advice."""
_ADVICE = {name: advice for names, advice in _PROGRAMS.items() for name in names.split()}
_LAYERING = ("install", "uninstall", "remove", "override", "apply-live", "ex", "usroverlay")
_ENGINE_ONLY = ("swarm", "service", "stack", "node", "config", "plugin", "trust")
_DOCKER = "enable the docker extension, by listing docker in /etc/strake/extensions.conf"
_BASH_ONLY = re.compile(
    r"""\[\[\ |<<<|[<>]\(|&>|\|&|(?<!\$)\(\(\ ?\w|(?<=[\s=])\$'|\becho\ -n?e\w?\ |\bprintf\ -v
    |(?:\[|\btest)\ [^]\n;]{0,200}\ ==\ |\bread\ (?:-r\ )?-r?[adnst]
    |\btrap\ [^\n]{0,200}\ (?:ERR|SIG\w+)
    |(?<!\$)\{[\w./-]*+(?:,[\w./-]*+)+\}(?<![\d,]\})|\{\w+\.\.\w+\}
    |\$\{(?:!|\w++(?:[/^,[]|:\d|:\ -))|\$\{?(?:RANDOM|E?UID|HOSTNAME|SECONDS|PIPESTATUS|BASH_\w+)\b
    |(?:^|(?<=[;&'"]))[ \t]*+
    (?:(?:source|declare|function|let|mapfile|pushd|shopt|typeset)\ |\w++(?:=\(|\+=))""",
    re.MULTILINE | re.VERBOSE,
)
"""Syntax that bash has and dash lacks, such as `[[`, `<<<`, `{a,b}` and `source`."""
_RUN_BY_BASH = re.compile(r"""\bbash -\w*c +(?:'[^']*+'|"[^"]*+")|\bexec \S*bash "?\$0[\s\S]*""")
"""The argument of `bash -c`, or the rest of a script after `exec bash "$0"`."""
_GAWK_ONLY = re.compile(r"\b(?:gensub|asorti?|patsplit|strtonum)\(|\b(?:FPAT|IGNORECASE)\b")
_FEDORA_BUNDLE = re.compile(
    r"(?<![:\w])/etc/(?:(?:pki/tls|ssl)/certs/ca-bundle\.crt|pki/tls/cert\.pem"
    r"|pki/ca-trust/extracted/[\w./-]+)"
)
_SH_SCRIPT = re.compile(r"#! ?\S*/(?:env )?sh\b")
_SH_COMMAND = re.compile(r"^Exec\w+=[-+!]*(?:\S*/)?sh -\w*c (.*)", re.MULTILINE)
_SHELL_SCRIPT = re.compile(r"#! ?\S*/(?:env )?(?:ba)?sh\b")
_NO_CODE = re.compile(r"""\\.|'[^']*+'|"(?:[^"\\]|\\.)*+"|\(\([^\n]*| \#[^\n]*""")
"""Escapes, quoted text, arithmetic and comments."""
_HERE_DOCUMENT = re.compile(
    r"""(?<!<)<<-? ?['"\\]?(\w+).*?(?:^\s*\1$|\Z)""", re.MULTILINE | re.DOTALL
)
_SHELL_WORDS = frozenset(
    """alias break builtin case cd command continue declare disown do done elif else esac eval exec
    exit export fi for function getopts hash if let local mapfile popd pushd read readarray readonly
    return set shift shopt source then time trap type typeset ulimit umask unset until wait
    while""".split()
)
_TAR_HELPERS = {
    "xz": r" -?[a-z]*J|--xz|\.t?xz\b",
    "bzip2": r" -?[ctxvf]*j[ctxvf]*\b|--bzip2|\.t?bz2\b",
    "zstd": r"--zstd|\.t?zst\b",
}
"""The decompressors that tar runs, each with the options and suffixes that call for it."""


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the commands that fail although their unit or script starts."""
    for path, text in setup.code.items():
        where = path or "the script"
        for clue, reason in _missing_features(text, setup):
            yield about_file(path, f"{where} uses {clue}, but {reason}", clue)
        if not path.endswith((".yaml", ".yml")):
            yield from _check_commands(path, text, setup)


def _check_commands(path: str, text: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    where = path or "the script"
    # Join continued lines, and unquote single words, so that 'wget' is found like wget.
    code = _QUOTED_WORD.sub(r"\1", text.replace("\\\n", " "))
    code = _IN_CONTAINER.sub("", code)
    for command in _COMMAND.finditer(code):
        if reason := _problem(command, setup):
            yield about_file(path, f"{where}: {reason}", command["program"])
        elif command["program"] == "modprobe":
            yield from kernel_features.check_modprobe(path, command["rest"], setup)
    yield from script_operands.check(path, code, setup)
    if unknown := _unknown_programs(path, code, setup):
        note = f"{where}: not checked: if these are commands, the image lacks them: "
        yield about_file(path, note + ", ".join(unknown[:20]), unknown[0], Level.INFO)
    for syntax in _bash_syntax_in_sh(path, code, setup):
        yield about_file(path, f"{where} uses `{syntax}`, but sh is dash: use bash", syntax)


def _bash_syntax_in_sh(path: str, code: str, setup: ProvisionedMachine) -> Iterator[str]:
    """Yield the syntax of bash in a `#!/bin/sh` script, or in the `sh -c` commands of a unit."""
    is_sh = _SH_SCRIPT.match(setup.texts.get(path, setup.scripts))
    for_sh = code if is_sh else "\n".join(_SH_COMMAND.findall(code))
    for_sh = _RUN_BY_BASH.sub("", _HERE_DOCUMENT.sub("", for_sh))
    for found in _BASH_ONLY.finditer(for_sh):
        syntax = "==" if found[0].endswith(" == ") else found[0].strip()
        if syntax.startswith("$") and f"{syntax.lstrip('${')}=" in setup.everything:
            continue  # The config sets this variable itself.
        yield syntax


def _unknown_programs(path: str, code: str, setup: ProvisionedMachine) -> list[str]:
    """Return the words that look like commands, and that are neither programs nor functions."""
    if path and not _SHELL_SCRIPT.match(setup.texts[path]):
        # In a file that is no shell script, only the `sh -c` commands of a unit are shell code.
        code = "\n".join(re.findall(r"""(?m)^Exec\w+=\S*sh -\w*c +["'](.*)["']""", code))
    # `name() {` becomes `name=;`, so that the name is no command, but the body begins with one.
    code = _HERE_DOCUMENT.sub("", code).replace("() {", "=;")
    # Collect the programs in `$(…)` now, because the next step blanks out quoted text.
    substitutions = re.findall(r"\$\(([a-z][\w.-]*+)[ )]", code)
    code = re.sub(r"(?m)^[^()\n]*\)|=\([^()]*\)", "", _NO_CODE.sub("_", code))  # cases and arrays
    words = {command["program"] for command in _COMMAND.finditer(code)}.union(substitutions)
    return [
        word
        for word in sorted(words - _SHELL_WORDS - _ADVICE.keys())[:200]
        if not any(
            form in setup.everything for form in (f"{word}()", f"{word} ()", f"function {word}")
        )
        and _lacks(word, setup)
    ]


def _problem(command: re.Match[str], setup: ProvisionedMachine) -> str:
    program = command["program"]
    arguments = re.split(r"\d?>| #", command["rest"])[0]  # up to a redirection or a comment
    words = (word.strip("\"')") for word in arguments.split())
    verb, *operands = [word for word in words if word and not word.startswith("-")] or [""]
    if program == "rpm-ostree":
        return _rpm_ostree(verb, operands)
    if program == "docker" and verb in _ENGINE_ONLY and not setup.has_docker:
        return f"podman has no `docker {verb}`: {_DOCKER}"
    if program == "docker" and verb == "compose" and _lacks_compose(setup):
        return "`docker compose` needs the program docker-compose: install it in /opt/bin"
    if program == "tar" and (helper := _missing_decompressor(command["rest"], setup)):
        return f"tar needs {helper}, which the image lacks: {_ELSEWHERE}"
    # `commands` reports the program of an Exec line.
    is_main_program = command["unit"] and not command["prefixes"]
    if program in _ADVICE and not is_main_program and _lacks(program, setup):
        return f"the image has no {program}: {_ADVICE[program]}"
    return ""


def _missing_decompressor(tar_arguments: str, setup: ProvisionedMachine) -> str:
    for helper, pattern in _TAR_HELPERS.items():
        if re.search(pattern, tar_arguments) and _lacks(helper, setup):
            return helper
    return ""


def _lacks(program: str, setup: ProvisionedMachine) -> bool:
    if any(setup.machine.stat(f"{directory}/{program}") for directory in _DIRECTORIES):
        return False
    is_installed = any(
        f"{directory}/{program}" in setup.words for directory in _WRITABLE_DIRECTORIES
    )
    return not (is_installed or setup.extension_may_have(program))


def _lacks_compose(setup: ProvisionedMachine) -> bool:
    is_installed = any(path.endswith("-compose") for path in (*setup.intent.paths, *setup.words))
    return not (is_installed or setup.has_docker) and _lacks("docker-compose", setup)


def _rpm_ostree(verb: str, operands: list[str]) -> str:
    fails = f"`rpm-ostree {verb}` fails"
    if verb == "install" and operands:
        return (
            f"{fails}, as there is no package layering: get {', '.join(operands[:20])} from a "
            "container or `toolbox`, as a program in /opt/bin, or as a system extension"
        )
    if verb in _LAYERING:
        return f"{fails}, as there is no package layering: use a container or a system extension"
    if verb == "kargs":
        return f"{fails}: use kernel_arguments in this config"
    if verb.startswith("initramfs"):
        return f"{fails}: the kernel and what it boots with are signed as one file"
    if verb == "rebase" and any(
        re.search(r"ostree-|://|\.\w+/|\$|^fedora", word) for word in operands
    ):
        return f"{fails} for an image or another system: it only changes the channel"
    return ""


def _missing_features(text: str, setup: ProvisionedMachine) -> Iterator[tuple[str, str]]:
    """Yield the files and features that the code takes for granted, with the reason."""
    if re.search(r"/run/(?:docker/lib)?containerd/\S*\.sock", text) and _lacks("containerd", setup):
        yield "containerd.sock", f"the image has no containerd: {_DOCKER}"
    if "awk" in text and (found := _GAWK_ONLY.search(text)) and _lacks("gawk", setup):
        yield found[0].rstrip("("), "awk is mawk, which lacks gawk's extensions"
    for bundle in _FEDORA_BUNDLE.findall(text):
        if not setup.machine.stat(bundle):
            yield bundle, "the CA bundle is /etc/ssl/certs/ca-certificates.crt"
