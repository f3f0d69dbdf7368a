"""Import modules, and print the code that they generate: `python -I FILE DIRECTORY MODULE…`.

The output is a JSON list of each source and its mode. A module that cannot be imported here, such
as one that needs gRPC, is left out. Its classes are then compiled on the machine.
"""

import sys


def _main() -> None:
    sys.path.insert(0, sys.argv[1])
    from services.lib.runtime.launcher import GENERATORS

    found: set[tuple[str, str]] = set()

    def record(event: str, arguments: tuple[object, ...]) -> None:
        if event == "compile" and isinstance(source := arguments[0], bytes):
            caller = sys._getframe(1).f_globals.get("__name__")
            if caller in GENERATORS:
                found.add((source.decode(), GENERATORS[caller]))

    sys.addaudithook(record)
    for name in sys.argv[2:]:
        try:
            __import__(name)
        except ImportError:
            continue
    import json  # Only now, because the standard library generates code too.

    print(json.dumps(sorted(found)))


if __name__ == "__main__":
    _main()
