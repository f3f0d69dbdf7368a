"""Run OpenSSL from the locked tools tree, as an independent implementation to test against."""

import os

from services.lib.proc import Completed, run
from tools.vm.programs import Programs
from tools.vm.tree import materialised


def openssl(*arguments: str | os.PathLike[str], check: bool = True) -> Completed:
    """Run `openssl` without any config file. Raises ProgramFailed on failure if `check` is set."""
    programs = Programs(materialised())
    env = {**programs.env, "OPENSSL_CONF": "/dev/null"}
    return run(programs.argv("openssl", *arguments), env=env, check=check)
