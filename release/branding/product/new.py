"""Create the git repository of a new product."""

import shutil
from pathlib import Path

from release.branding.brand.new import USUAL_IMAGES, ImageChoice, check_name, create_at
from release.branding.product import settings
from release.branding.product.bases import BaseCache
from release.branding.product.errors import ProductError
from release.branding.product.history import VERSION
from release.branding.product.settings import Base, Settings
from release.source_tree import versions
from release.source_tree.git import WorkTree
from tools.brand import Brand, load_brand

LAUNCHER = "strake"


def create_product(
    target: Path,
    bases: BaseCache,
    base: Base,
    sources: str = "",
    *,
    title: str = "",
    domain: str = "",
    brand: Path | None = None,
    images: ImageChoice = USUAL_IMAGES,
) -> Brand:
    """Create a product repository in `target`, with a first commit.

    The product is named after the directory `brand` if that is given, and otherwise after `target`.

    Args:
        sources: the git URL of the base. If empty, the base's commit is stored in the new
            repository.
        brand: the directory of an existing brand to copy, instead of creating a new brand.

    Raises:
        ProductError: `target` exists and is not an empty directory.
        BrandCreationError: the name, title or domain is invalid.
        BrandError: `brand` is not a valid brand.
        GitError: the commit failed.
    """
    if target.exists() and (not target.is_dir() or any(target.iterdir())):
        raise ProductError(f"{target} already exists", "choose a new or empty directory")
    name = (brand or target).name
    if brand:
        check_name(load_brand(brand).directory.name)
        shutil.copytree(brand, target, symlinks=True, dirs_exist_ok=True)
    else:
        create_at(target, name, title, domain, images)
    texts = {
        settings.FILE: str(Settings(name, sources, base)),
        VERSION: bases.git.read(base.commit, versions.FILE),
        # git must not convert any file, so that every clone builds from the same bytes. Cuts on two
        # branches both add signatures to secure-boot.json, and a merge keeps all of them.
        ".gitattributes": "* -text -ident !filter !working-tree-encoding\n"
        "secure-boot.json merge=union\n",
        ".gitignore": "/dist\n/trust/private\n__pycache__/\n*~\n*.orig\n*.rej\n"
        ".*.sw?\n.#*\n\\#*#\n.DS_Store\n",
        LAUNCHER: _LAUNCHER_SCRIPT,
    }
    for file, text in texts.items():
        (target / file).write_text(text, "utf-8")
    (target / LAUNCHER).chmod(0o755)
    created = load_brand(target)
    product = WorkTree(target)
    product.init()
    if not sources:
        bases.store_in(base, product)
    product.commit(f"Create {created.name}", *map(Path, product.files()))
    return created


_LAUNCHER_SCRIPT = """\
#!/bin/sh
# Runs the strake command of the base that strake.toml pins. The base is fetched on first use.
set -e
here=$(cd "$(dirname "$0")" && pwd)
setting() { sed -n "s/^$1 *= *[\\"']\\([^\\"]*\\)[\\"'].*/\\1/p" "$here/strake.toml"; }
base=$(setting base) sources=$(setting sources) version=${base% *} commit=${base#* }
tree=${XDG_CACHE_HOME:-$HOME/.cache}/strake/bases/$commit
if [ ! -x "$tree/strake" ]; then
  unset GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE
  if git -C "$here" cat-file -e "$commit" 2>/dev/null; then sources=$here; fi
  if [ -z "$sources" ]; then
    echo "error: base $version is not in this clone" >&2
    echo "hint: run git push --tags in the clone that added it, then git fetch --tags here" >&2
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
"""The product's `./strake`.

It fetches the base into a directory that is named after its process ID, and then renames that. If
another launcher has finished first, the rename fails, and the other's checkout is used.
"""
