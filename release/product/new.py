"""What a product's repository begins with."""

from __future__ import annotations

import shutil
from pathlib import Path

from release import versions
from release.brand.new import check_name, create_at
from release.git import WorkTree
from release.product import settings
from release.product.bases import Bases
from release.product.errors import ProductError
from release.product.history import VERSION
from release.product.settings import Base, Settings
from tools.brand import Brand, load_brand

START = "strake"


def begin(
    target: Path,
    bases: Bases,
    base: Base,
    sources: str = "",
    *,
    title: str = "",
    domain: str = "",
    brand: Path | None = None,
) -> Brand:
    """Make a repository for the product that its directory is named after, and commit it.

    Args:
        sources: where git finds the base; without any, the repository keeps it.
        brand: the directory of a brand to copy, instead of beginning a new one.

    Raises:
        ProductError: the directory has something in it.
        BrandExistsError: the name, title or domain is none.
        BrandError: `brand` is none.
        GitError: git cannot commit.
    """
    if target.exists() and (not target.is_dir() or any(target.iterdir())):
        raise ProductError(f"{target} is there already", "name a directory that is not")
    name = (brand or target).name
    if brand:
        check_name(load_brand(brand).directory.name)
        shutil.copytree(brand, target, symlinks=True, dirs_exist_ok=True)
    else:
        create_at(target, name, title, domain)
    for file, text in {
        settings.FILE: str(Settings(name, sources, base)),
        VERSION: bases.git.read(base.commit, versions.FILE),
        ".gitattributes": "* -text -ident !filter !working-tree-encoding\n",
        ".gitignore": "/dist\n/trust/private\n__pycache__/\n*~\n.*.sw?\n.#*\n.DS_Store\n",
        START: _START,
    }.items():
        (target / file).write_text(text, "utf-8")
    (target / START).chmod(0o755)
    found, product = load_brand(target), WorkTree(target)
    product.begin()
    if not sources:
        bases.keep(base, product)
    product.commit(f"Begin {found.name}", *map(Path, product.files()))
    return found


_START = """\
#!/bin/sh
# Has the base that strake.toml names do what is asked of it, and fetches it first.
set -e
here=$(cd "$(dirname "$0")" && pwd)
said() { sed -n "s/^$1 *= *[\\"']\\([^\\"]*\\)[\\"'].*/\\1/p" "$here/strake.toml"; }
base=$(said base) sources=$(said sources) version=${base% *} commit=${base#* }
tree=${XDG_CACHE_HOME:-$HOME/.cache}/strake/bases/$commit
if [ ! -x "$tree/strake" ]; then
  unset GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE
  if git -C "$here" cat-file -e "$commit" 2>/dev/null; then sources=$here; fi
  if [ -z "$sources" ]; then
    echo "error: this clone lacks the base $version" >&2
    echo "hint: git push --tags where it was added, then git fetch --tags here" >&2
    exit 1
  fi
  echo "fetching the base $version from $sources" >&2
  rm -rf "$tree.$$"
  git init --quiet --template= "$tree.$$"
  git -C "$tree.$$" fetch --quiet -- "$sources" "$commit"
  git -C "$tree.$$" checkout --quiet --detach "$commit"
  mv -T "$tree.$$" "$tree" 2>/dev/null || rm -rf "$tree.$$"
fi
STRAKE_PRODUCT=$here exec "$tree/strake" "$@"
"""
