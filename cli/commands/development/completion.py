"""`./strake completion`: print the completion script for bash, zsh or fish.

Each script runs the program as the user typed it, with the environment variable that makes click
print completions. `VARIABLE` in the scripts is a placeholder for that variable's name. Each answer
has a kind: `plain` is a word to offer, and `dir` and `file` leave the completion to the shell.
"""

import os
from pathlib import Path

import click

from cli.command_table import COMPLETE_ENV

_BASH = """\
_strake_completion() {
    local IFS=$'\\n' words=("${COMP_WORDS[@]}") cword=$COMP_CWORD cur=${COMP_WORDS[COMP_CWORD]}
    # Bash splits words at the colon of a target; bash-completion rejoins them.
    declare -F _get_comp_words_by_ref >/dev/null && _get_comp_words_by_ref -n : cur words cword
    local line kind value
    COMPREPLY=()
    for line in $(env COMP_WORDS="${words[*]}" COMP_CWORD=$cword VARIABLE=bash_complete "$1"); do
        kind=${line%%,*} value=${line#*,}
        case $kind in
            dir) compopt -o dirnames ;;
            file) compopt -o default ;;
            plain) COMPREPLY+=("$value") ;;
        esac
    done
    declare -F __ltrim_colon_completions >/dev/null && __ltrim_colon_completions "$cur"
    return 0
}
complete -o nosort -F _strake_completion strake
"""

_ZSH = """\
#compdef strake
_strake_completion() {
    local -a answer plain described
    local kind value about
    answer=("${(@f)$(env COMP_WORDS="${words[*]}" COMP_CWORD=$((CURRENT - 1)) \\
        VARIABLE=zsh_complete ${(Q)words[1]})}")
    for kind value about in $answer; do
        case $kind in
            dir) _path_files -/ ;;
            file) _path_files -f ;;
            plain) [[ $about == _ ]] && plain+=("$value") || described+=("$value:$about") ;;
        esac
    done
    (( $#described )) && _describe -V commands described -U
    (( $#plain )) && compadd -U -V values -a plain
    return 0
}
if [[ $zsh_eval_context[-1] == loadautofunc ]]; then
    _strake_completion "$@"
else
    compdef _strake_completion strake
fi
"""

_FISH = """\
function _strake_completion
    set -l program (commandline -opc)[1]
    for line in (env VARIABLE=fish_complete COMP_WORDS=(commandline -cp | string collect) \\
            COMP_CWORD=(commandline -t | string collect) $program)
        set -l parts (string split -m 1 , -- $line)
        switch $parts[1]
            case dir
                __fish_complete_directories $parts[2]
            case file
                __fish_complete_path $parts[2]
            case plain
                echo $parts[2]
        end
    end
end
complete --no-files --command strake --arguments '(_strake_completion)'
"""

_SCRIPTS = {"bash": _BASH, "zsh": _ZSH, "fish": _FISH}


@click.command()
@click.argument("shell", type=click.Choice(list(_SCRIPTS)), required=False, metavar="[SHELL]")
def completion(shell: str | None) -> None:
    """Print a completion script for SHELL (bash, zsh or fish).

    SHELL defaults to $SHELL. The script works for ./strake in every clone.

    \b
    source <(./strake completion)             enable it in the current bash or zsh
    ./strake completion fish | source         enable it in the current fish

    To enable it in every new shell, save it to a file:

    \b
    bash    ~/.local/share/bash-completion/completions/strake
    zsh     _strake, in a directory of $fpath
    fish    ~/.config/fish/completions/strake.fish
    """
    login = Path(os.environ.get("SHELL", "")).name
    script = _SCRIPTS[shell or (login if login in _SCRIPTS else "bash")]
    click.echo(script.replace("VARIABLE", COMPLETE_ENV), nl=False)
