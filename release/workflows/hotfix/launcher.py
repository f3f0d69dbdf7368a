"""Make the `./strake` of an old release hand its release commands to the current tools.

The old commands know no published rules. The current ones build the old tree with its own
`./pants`, and publish the result. The change is committed, so it also holds in other clones and in
CI.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from release.source_tree.git import WorkTree

LAUNCHER = Path("strake")
OWN_COMMANDS_ENV = "STRAKE_OWN_COMMANDS"
"""Makes the launcher keep a command, as when the current tools have it build a release."""

_WITHOUT_GATE = "# Started with --without-gate: a cut waives what the channel requires.\n"
_COMMANDS = (
    *("advise", "audit", "channels", "cut", "hotfix", "keys", "promote", "qualify", "refresh"),
    *("ci", "publish-advisories", "repository", "rollout", "rules", "verify", "withdraw"),
)
_BLOCK = re.compile(r"(?ms)^# Hotfix branch:.*?^commit=(\w+)$.*?^# End of the hotfix block.\n")
_TEMPLATE = """\
# Hotfix branch: the release commands come from a later commit, which obeys the published rules.
commit=@COMMIT@
command_name() {
  while [ $# -gt 1 ]; do
    case $1 in --remote*=*) shift ;; --remote*) shift 2 ;; *) break ;; esac
  done
  echo "${1:-}"
}
here=$(dirname "$(readlink -f "$0")")
case $(command_name "$@") in
  @COMMANDS@)
    if [ -e "$here/.git" ] && [ -z "${STRAKE_PRODUCT:-}${STRAKE_LAID_OUT_FOR:-}" ] &&
      [ -z "${STRAKE_OWN_COMMANDS:-}" ]; then
      set -e
      tools=${XDG_CACHE_HOME:-$HOME/.cache}/strake/release-tools/$commit
      if [ ! -x "$tools/strake" ]; then
        unset GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE
        if ! git -C "$here" cat-file -e "$commit" 2>/dev/null &&
          ! git -C "$here" fetch --quiet origin "$commit"; then
          echo "error: this clone lacks commit $commit, which has the release commands" >&2
          echo "hint: push the main branch from the clone that started this hotfix" >&2
          exit 1
        fi
        rm -rf "$tools.$$"
        git init --quiet --template= "$tools.$$"
        git -C "$tools.$$" fetch --quiet "$here" "$commit" 'refs/tags/base/*:refs/tags/base/*'
        git -C "$tools.$$" checkout --quiet --detach "$commit"
        mv -T "$tools.$$" "$tools" 2>/dev/null || rm -rf "$tools.$$"
      fi
      STRAKE_HOTFIX_TREE=$here exec "$tools/strake" "$@"
    fi
    ;;
esac
# End of the hotfix block.
"""


def forward_to(tree: WorkTree, source: str, *, without_gate: bool = False) -> None:
    """Point the work tree's launcher at the tools of the commit `source`. Raises GitError."""
    path = tree.root / LAUNCHER
    if not path.is_file():
        return
    forwarded = _BLOCK.search(tree.read(source, LAUNCHER))
    block = _TEMPLATE.replace("@COMMIT@", forwarded[1] if forwarded else source)
    block = block.replace("@COMMANDS@", " | ".join(_COMMANDS))
    if without_gate:
        block = block.replace("\ncommit=", f"\n{_WITHOUT_GATE}commit=")
    shebang, _, rest = _BLOCK.sub("", path.read_text("utf-8")).partition("\n")
    path.write_text(f"{shebang}\n{block}{rest}", "utf-8")


def forwards(root: Path, arguments: Sequence[str]) -> bool:
    """Return whether the launcher of a tree hands a command line to later tools."""
    words = list(arguments)
    while words and words[0].startswith("--remote"):
        del words[: 1 if "=" in words[0] else 2]
    path = root / LAUNCHER
    is_release_command = bool(words) and words[0] in _COMMANDS
    return is_release_command and path.is_file() and bool(_BLOCK.search(path.read_text("utf-8")))


def is_without_gate(root: Path) -> bool:
    """Return whether a hotfix was started with `--without-gate`."""
    path = root / LAUNCHER
    return path.is_file() and _WITHOUT_GATE in path.read_text("utf-8")
