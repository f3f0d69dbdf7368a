"""The git repository from which releases are cut.

The parts, from top to bottom:

    clean_guard     keeps `git clean` from deleting the keys and the repository
    git             access to the git repository of the sources: work tree status, history, commits
                    and clones
    versions        chooses the next release version and records it in `release/version.toml`
    settings        rewrites hand-edited configuration files without changing their encoding details
    worktree_check  compares the files of a work tree with a git commit, byte for byte
"""
