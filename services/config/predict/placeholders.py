"""Finds the placeholders of a template that were left in a config's files.

`${NAME}` is also a variable of the shell, of systemd and of many programs, so it is reported only
where nothing would expand it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.addresses import NAMES
from services.config.notice import Notice, about_file
from services.config.predict.setup import ProvisionedMachine
from services.lib.systemd import unit_file

_ALWAYS = re.compile(
    r"""\{\{-?\s*\.?[A-Za-z_][\w.\[\]'"-]{0,80}\s*(?:\|[^{}]{0,80})?-?\}\}  # Jinja, Go, Mustache
    |\{%-?\s*(?:if|for|set|include)\b[^{}]{0,200}%\}|%\{~?\s*(?:if|for)\s[^{}]{0,200}\}
    |<%=[^<>]{1,200}%>                                                      # ERB
    |\$\{(?:var|local|module|data|each|count|self|aws_\w+)\.[^{}]{1,200}\}  # Terraform
    |@@[A-Z]\w+@@|%%[A-Z]\w{2,}%%|(?<!\w)__(?!(?:FILE|LINE|DIR|END|DATA)__)[A-Z][A-Z0-9_]+__(?!\w)
    |<(?:[A-Z]+[_-][A-Z_-]+|(?:your|YOUR|insert|INSERT)[\w\ -]{1,60}|[\w-]{1,60}[_-]here)>
    |(?<=[=:]\ )<[\w-]{2,60}>$|(?<==)<[\w-]{2,60}>$
    |\b(?:CHANGE_?ME|REPLACE_?ME)\b""",
    re.VERBOSE,
)
"""A placeholder in any kind of file, like `{{ name }}`, `@@NAME@@`, `<your key>` or CHANGEME."""
_VARIABLE = re.compile(r"\$\{(\w+)\}")
_ADDRESS = re.compile(
    rf"(?<!\\)\$({'|'.join(NAMES)})\b|(?<![$\w])\{{(?:(?:PRIVATE|PUBLIC)_IPV[46]|HOSTNAME)\}}"
)
"""An address variable: `$private_ipv4`, whose name is group 1, or `{PRIVATE_IPV4}`."""
_TEMPLATE_FILE = re.compile(r"\.(?:tmpl|tpl|template|j2|jinja2?|erb|hbs|in|html?)$|/templates?/")
_OWN_SYNTAX = re.compile(
    r"--format|--template|\binspect\b|\B-f\b|go-template|\b(?:sed|envsubst|awk)\b|\btag\W{1,4}\{\{"
    r"|legendFormat|Host\(|(?i:defaultrule)"
)
"""Lines that pass a template to a program, or that fill one in."""
_EXPANDS = re.compile(
    r"""/systemd/(?:system|user)/|/containers/systemd/|/profile|/bash|/bin/|/sbin/|/\.\w+$|compose
    |\.(?:sh|bash|service)$|nginx|apache|httpd|haproxy|/default/
    |beat\b|logstash|elasticsearch|kibana|otel|grafana|loki|promtail|tempo|mimir|vector|fluent
    |cloud-?init|cloud-config|user[_-]data|ansible|workflows|spring|/application[\w-]*\.
    |log4j|logback|tomcat|jetty|/pom\.xml|hadoop|-site\.xml""",
    re.VERBOSE,
)
"""Paths of files in which `${NAME}` is normal syntax."""
_HAS_CODE = re.compile(r"\b(?:ba)?sh\b[\"',\s-]*c\b|#!/|\bTemplate\(|os\.system|shell=True")
"""A file of any type can contain a shell script, or a template for its own use."""
_ENVIRONMENT_FILE = re.compile(r"\.env$")
"""A shell that reads such a file expands the variables of its environment."""
_DECLARED = re.compile(r"""\bname=["'](\w+)["']|<(\w+)>""")
"""A property that an XML file declares, by `name="NAME"` or by `<NAME>`."""
_CONFD_SOURCE = re.compile(r"\{\{-?\s*\.src\s*-?\}\}")
"""confd fills this into the commands of a template resource."""
_UNIT_DIRECTORIES = ("/etc/systemd/system/", "/run/systemd/system/")
_FILLS_IN = re.compile(r"(?m)^.*\b(?:sed|envsubst)\b.*")


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the first placeholder of each file."""
    # The config may fill in a file or a placeholder itself, if a line with sed or envsubst has it.
    filling_lines = "\n".join(_FILLS_IN.findall(setup.everything))[:100_000]
    # A name that the config assigns anywhere is taken for a real variable.
    defined = set(re.findall(r"\b(\w+)=", setup.everything))
    for path, text in setup.texts.items():
        if _TEMPLATE_FILE.search(path) or path in filling_lines:
            continue
        if path.startswith(_UNIT_DIRECTORIES) and (found := _in_unit(text, defined)):
            message = f"{path} contains {found}, which was not filled in: systemd expands variables"
            yield about_file(path, f"{message} only in commands", found)
        if notice := _first_placeholder(path, setup, defined, filling_lines):
            yield notice


def _first_placeholder(
    path: str, setup: ProvisionedMachine, defined: set[str], filling_lines: str
) -> Notice | None:
    text = setup.texts[path]
    expands = bool(text.startswith("#!") or _EXPANDS.search(path) or _HAS_CODE.search(text))
    known = defined | _variables_of(path, text)
    if path.endswith(".toml") and re.search(r"(?m)^\s*(?:check|reload)_cmd\b", text):
        text = _CONFD_SOURCE.sub("", text)
    for line in text.split("\n"):
        if line.lstrip().startswith(("#", ";")):
            continue
        address = _ADDRESS.search(line)
        if address and address[1] not in defined and setup.intent.first_boot_only:
            message = (
                f"{address[0]} in {path} is not replaced: only a cloud-config has address "
                "variables; use coreos-metadata.service"
            )
            return about_file(path, message, address[0])
        found = _placeholder(line, expands, known)
        if found and found not in filling_lines:
            return about_file(path, f"{path} contains {found}, which was not filled in", found)
    return None


def _variables_of(path: str, text: str) -> set[str]:
    """Return the names that a file's own language fills in."""
    if path.endswith(".xml"):
        return {"".join(names) for names in _DECLARED.findall(text)}
    if path.endswith(".js"):
        between_backticks = text.split("`")[1::2]
        return set(_VARIABLE.findall("".join(between_backticks)))
    if _ENVIRONMENT_FILE.search(path):
        return set(filter(str.isupper, _VARIABLE.findall(text)))
    return set()


def _in_unit(text: str, defined: set[str]) -> str:
    """Return a variable in a setting of a unit that is not a command."""
    for entry in unit_file.entries(text):
        if not entry.key.isalnum() or entry.key.startswith(("Exec", "Description")):
            continue
        for match in _VARIABLE.finditer(entry.value):
            # A command can pass the value of a variable to a shell, which expands it again.
            may_be_for_shell = match[1].isupper() or match[1] in defined
            if not (entry.key == "Environment" and may_be_for_shell):
                return match[0]
    return ""


def _placeholder(line: str, expands: bool, defined: set[str]) -> str:
    """Return a placeholder in a line, or "". `expands` says that `${NAME}` is normal syntax."""
    match = _ALWAYS.search(line)
    if match and not _OWN_SYNTAX.search(line):
        return match[0]
    variables = () if expands else _VARIABLE.finditer(line)
    return next((match[0] for match in variables if match[1] not in defined), "")
