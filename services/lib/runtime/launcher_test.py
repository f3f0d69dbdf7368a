import py_compile
import shutil
import subprocess
import sys
from textwrap import dedent

import pytest

from services.lib.runtime import launcher


@pytest.fixture(params=["source", "bytecode"])
def launch(request, tmp_path):
    """Write modules below `services`, and run `services.main` through the launcher."""
    (tmp_path / "services/lib/runtime").mkdir(parents=True)
    shutil.copy(launcher.__file__, tmp_path / "services/lib/runtime")
    for package in ("services", "services/lib", "services/lib/runtime"):
        (tmp_path / package / "__init__.py").touch()

    def run(files, *arguments):
        for name, text in files.items():
            path = tmp_path / "services" / f"{name}.py"
            path.parent.mkdir(exist_ok=True)
            path.write_text(dedent(text))
            if request.param == "bytecode":
                cached = path.parent / f"__pycache__/{path.stem}.{sys.implementation.cache_tag}.pyc"
                unchecked = py_compile.PycInvalidationMode.UNCHECKED_HASH
                py_compile.compile(path, cached, invalidation_mode=unchecked, doraise=True)
        argv = [sys.executable, "-SBm", launcher.__name__, "services.main", *arguments]
        done = subprocess.run(
            argv, cwd=tmp_path, env={}, capture_output=True, text=True, check=False
        )
        assert not done.stderr
        return done.returncode, done.stdout.split()

    return run


def test_the_module_runs_as_with_dash_m(launch):
    main = "import sys; print(__name__, sys.argv[0] == __file__, *sys.argv[1:]); sys.exit(3)"
    assert launch({"main/__init__": "", "main/__main__": main}, "-m", "x") == (
        3,
        ["__main__", "True", "-m", "x"],
    )


def test_a_module_runs_once_at_its_first_use(launch):
    main = """
        from services import a_pb2, unused, used
        import services.unused
        print("imported")
        used.other = 2
        print(used.value, used.other)
    """
    used = "print('used'); value = other = 1"
    files = {"main": main, "used": used, "unused": "print('unused')", "a_pb2": "print('pb2')"}
    assert launch(files) == (0, ["pb2", "imported", "used", "1", "2"])


def test_a_package_keeps_its_names_if_a_submodule_is_imported_first(launch):
    files = {
        "main": """
            from services.jobs.run import run
            import services.jobs
            print(services.jobs.run is run)
        """,
        "jobs/__init__": "print('package'); from services.jobs.run import run",
        "jobs/run": "from services.jobs import names; print('module'); run = names.RUN",
        "jobs/names": "RUN = object()",
    }
    assert launch(files) == (0, ["package", "module", "True"])


def test_a_module_that_imports_none_of_ours_needs_no_package(launch):
    main = "from services.jobs.names import RUN; print(RUN)"
    files = {"main": main, "jobs/__init__": "print('package')", "jobs/names": "RUN = 1"}
    assert launch(files) == (0, ["1"])


def test_the_standard_library_works_as_usual(launch):
    main = """
        from collections.abc import Mapping
        import json.decoder, asyncio.events, xml.etree.ElementTree as tree
        print(json.JSONDecodeError is json.decoder.JSONDecodeError, isinstance({}, Mapping))
        print(asyncio.run(asyncio.sleep(0, "slept")), tree.fromstring("<a/>").tag)
        print("bücher".encode("idna").decode())
    """
    assert launch({"main": main}) == (0, ["True", "True", "slept", "a", "xn--bcher-kva"])


def test_no_thread_sees_half_a_module(launch):
    main = """
        from concurrent.futures import ThreadPoolExecutor
        from services import slow
        print(*ThreadPoolExecutor(3).map(lambda _: slow.value, range(3)))
    """
    slow = "import time; print('slow'); value = 0; time.sleep(0.1); value = 1"
    assert launch({"main": main, "slow": slow}) == (0, ["slow", "1", "1", "1"])


def test_a_module_that_was_interrupted_runs_again(launch):
    main = """
        from services import attempts, interrupted
        try:
            interrupted.value
        except KeyboardInterrupt:
            print(interrupted.value)
    """
    interrupted = """
        from services import attempts
        attempts.count += 1
        if attempts.count == 1:
            raise KeyboardInterrupt
        value = "whole"
    """
    files = {"main": main, "interrupted": interrupted, "attempts": "count = 0"}
    assert launch(files) == (0, ["whole"])


def test_garbage_is_still_collected(launch):
    main = """
        import weakref
        class Node: pass
        for number in range(300_000):
            node = Node()
            node.cycle = node
            first = first if number else weakref.ref(node)
        print(first())
    """
    assert launch({"main": main}) == (0, ["None"])
