"""Shell completion scripts of etcdctl and etcdutl, generated from their command tables.

The scripts embed all commands and flags, so completion never has to start the program. Those of
etcdctl offer the v2 command line while `ETCDCTL_API` is 2.

The scripts for bash, zsh and PowerShell join the typed words that are not flags to a *path*, such
as `lease grant 60`. They drop words from its end until it is a known command, and offer that
command's candidates.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from types import MappingProxyType

from services.etcd.ctl.api_version import V2_ONLY_COMMANDS
from services.etcd.ctl.command_table import COMMANDS, FORMATS, GLOBAL, GROUPS
from services.etcd.ctl.invocation import children, flags_of
from services.etcd.ctl.v2 import command_table as v2
from services.etcd.ctl.v2.help import spellings
from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag

Words = list[tuple[str, str]]
"""Completion candidates, as (word, description) pairs."""


def etcdctl_tree() -> dict[str, Words]:
    """Map each command path (`""`, `lease`, `lease grant`) to its completion candidates.

    The paths for `ETCDCTL_API=2` begin with the word `v2`.
    """
    tree: dict[str, Words] = {}
    for group in (None, *GROUPS):
        words = sorted(children(group).items())
        tree[group.name if group else ""] = [(word, node.summary) for word, node in words]
    for command in COMMANDS:
        tree[command.name] = flag_words((*flags_of(command), *GLOBAL))
    for v2_command in V2_ONLY_COMMANDS:
        tree[""].append((v2_command.name, v2_command.summary))
        tree.update(_v2_tree(v2_command.name, v2_command))
    tree.update(_v2_tree("v2", v2.ROOT))
    return tree


def flag_words(flags: Iterable[Flag]) -> Words:
    """Return the completion candidates of flags."""
    return sorted((f"--{flag.name}{_equals(flag)}", flag.help) for flag in flags)


def _v2_tree(path: str, command: Command) -> Iterator[tuple[str, Words]]:
    words = [(subcommand.name, subcommand.summary) for subcommand in command.load_subcommands()]
    for flag in (*command.flags, v2.HELP):
        words.append((spellings(flag)[0] + _equals(flag), flag.help))
    yield path, words
    for subcommand in command.load_subcommands():
        yield from _v2_tree(f"{path} {subcommand.name}", subcommand)


def _equals(flag: Flag) -> str:
    return "=" if flag.takes_value else ""


def bash(program: str, tree: Mapping[str, Words]) -> str:
    """Return the bash script, to be sourced."""
    cases = "\n".join(
        f'      "{path}") words="{" ".join(word for word, _ in words)}" ;;'
        for path, words in tree.items()
    )
    use_v2 = "[[ ${ETCDCTL_API-} == 2 ]] && path=v2" if "v2" in tree else ""
    return f"""\
# bash completion for {program}
_{program}() {{
  local cur="${{COMP_WORDS[COMP_CWORD]}}" path="" word words
  {use_v2}
  for word in "${{COMP_WORDS[@]:1:COMP_CWORD-1}}"; do
    [[ $word == -* ]] || path="${{path:+$path }}$word"
  done
  case "$cur" in
    --write-out=*) COMPREPLY=($(compgen -W "{" ".join(FORMATS)}" -- "${{cur#*=}}")); return ;;
  esac
  while :; do
    case "$path" in
{cases}
      *" "*) path="${{path% *}}"; continue ;;
      *) path=""; continue ;;
    esac
    break
  done
  COMPREPLY=($(compgen -W "$words" -- "$cur"))
  [[ ${{COMPREPLY[0]-}} == *= ]] && compopt -o nospace
}}
complete -o default -F _{program} {program}
"""


def zsh(program: str, tree: Mapping[str, Words]) -> str:
    """Return the zsh script, to be installed as `_PROGRAM` in a directory on `fpath`."""
    cases = "\n".join(
        f'      "{path}") choices=({" ".join(_zsh_choice(*word) for word in words)}) ;;'
        for path, words in tree.items()
    )
    use_v2 = "[[ ${ETCDCTL_API-} == 2 ]] && parts=(v2 $parts)" if "v2" in tree else ""
    return f"""\
#compdef {program}
_{program}() {{
  local -a choices parts
  parts=(${{${{words[2,CURRENT-1]}}:#-*}})
  {use_v2}
  while :; do
    case "${{(j: :)parts}}" in
{cases}
      *) shift -p parts; continue ;;
    esac
    break
  done
  _describe -o '{program}' choices -S ''
}}
compdef _{program} {program}
"""


def _zsh_choice(word: str, summary: str) -> str:
    text = summary.replace("'", "'\\''").replace(":", "\\:")
    return f"'{word}:{text}'"


def fish(program: str, tree: Mapping[str, Words]) -> str:
    """Return the fish script, to be installed in fish's `completions` directory."""
    lines = [f"# fish completion for {program}", f"complete -c {program} -f"]
    for path, words in tree.items():
        is_v2 = path.split()[:1] == ["v2"]
        api_test = f'test "$ETCDCTL_API" {"=" if is_v2 else "!="} 2'
        command_words = path.removeprefix("v2").split()
        for word, summary in words:
            needed = _fish_condition(command_words, word)
            condition = f"{api_test} ; and {needed}" if "v2" in tree else needed
            lines.append(_fish_line(program, condition, word, summary))
    return "\n".join(lines) + "\n"


def _fish_condition(command_words: list[str], candidate: str) -> str:
    """Return the test for what must have been typed before `candidate` is offered."""
    if not command_words:
        return "__fish_use_subcommand"
    seen = [f"__fish_seen_subcommand_from {word}" for word in command_words]
    if candidate.startswith("--") and len(command_words) == 2:
        return " ; and ".join(seen)
    return seen[-1]


def _fish_line(program: str, condition: str, word: str, summary: str) -> str:
    text = summary.replace("'", "\\'")
    if word.startswith("-"):
        option = f"-{'l' if word.startswith('--') else 's'} {word.strip('-=')}"
        requires_value = " -r" if word.endswith("=") else ""
        return f"complete -c {program} -n '{condition}' {option}{requires_value} -d '{text}'"
    return f"complete -c {program} -n '{condition}' -a {word} -d '{text}'"


def powershell(program: str, tree: Mapping[str, Words]) -> str:
    """Return the PowerShell script, to be run from the user's profile."""
    rows = "\n".join(
        f"    '{path}' = @({', '.join(_quoted(word) for word, _ in words)})"
        for path, words in tree.items()
    )
    use_v2 = "if ($env:ETCDCTL_API -eq '2') { $parts = @('v2') + $parts }" if "v2" in tree else ""
    return f"""\
# PowerShell completion for {program}
${program}Words = @{{
{rows}
}}
Register-ArgumentCompleter -Native -CommandName {program} -ScriptBlock {{
    param($wordToComplete, $commandAst, $cursorPosition)
    $parts = @($commandAst.CommandElements | Select-Object -Skip 1 | ForEach-Object {{ "$_" }} |
        Where-Object {{ $_ -notlike '-*' -and $_ -ne $wordToComplete }})
    {use_v2}
    while ($parts.Count -and -not ${program}Words.ContainsKey($parts -join ' ')) {{
        $parts = @($parts | Select-Object -SkipLast 1)
    }}
    ${program}Words[$parts -join ' '] | Where-Object {{ $_ -like "$wordToComplete*" }} |
        ForEach-Object {{ [System.Management.Automation.CompletionResult]::new($_) }}
}}
"""


def _quoted(word: str) -> str:
    return f"'{word}'"


SCRIPTS: Mapping[str, Callable[[str, Mapping[str, Words]], str]] = MappingProxyType(
    {"bash": bash, "fish": fish, "powershell": powershell, "zsh": zsh}
)
