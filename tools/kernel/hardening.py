"""Check a kernel config against hardening recommendations and their documented exceptions.

The recommendations and deviations are in a TOML file:

    [recommended.kspp]       one table per source of recommendations
    VMAP_STACK = "y"         symbol and value; n means off or absent
    LSM = "*lockdown,yama*"  between asterisks: items that the value's list must contain
    [deviations]
    SLUB_DEBUG = "the reason for not following the recommendation"
    [elsewhere]              symbols that only the checker uses, and what covers them here
    KSTACK_ERASE = "GCC_PLUGIN_STACKLEAK in Linux 6.12"

A deviation without a reason is an error. So is a listed deviation that no longer applies.

    python3 -m tools.kernel.hardening hardening.toml CONFIG [--checker report.json]

`--checker` takes the output of `kernel-hardening-checker -m json`, and reports the failed checks
that the TOML file does not account for.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.text import textfile, toml
from tools.kernel import config
from tools.kernel.errors import FragmentError, KernelError


@dataclass(frozen=True, slots=True)
class Hardening:
    """The contents of a hardening.toml. Each mapping is keyed by symbol."""

    recommended: Mapping[str, str]
    deviations: Mapping[str, str]
    elsewhere: Mapping[str, str]


def parse(text: str, name: str) -> Hardening:
    """Parse a hardening.toml.

    Raises:
        FragmentError: the file is malformed, or a deviation has no reason.
    """
    with toml.parse(text, name, FragmentError) as top:
        tables = top.table("recommended", required=False).tables()
        by_source = [table.mapping() for table in tables.values()]
        recommended = {symbol: value for table in by_source for symbol, value in table.items()}
        deviations = top.table("deviations", required=False).mapping()
        elsewhere = top.table("elsewhere", required=False).mapping()
    if len(recommended) != sum(map(len, by_source)):
        raise FragmentError(f"{name}: a symbol is recommended twice")
    for symbol, reason in deviations.items():
        if not any(char.isalpha() for char in reason):
            raise FragmentError(f"{name}: deviation {symbol} has no reason")
    return Hardening(recommended, deviations, elsewhere)


def combine(tables: Iterable[Hardening]) -> Hardening:
    """Merge several files. For the same symbol, a later file takes precedence."""
    recommended: dict[str, str] = {}
    deviations: dict[str, str] = {}
    elsewhere: dict[str, str] = {}
    for table in tables:
        recommended |= table.recommended
        deviations |= table.deviations
        elsewhere |= table.elsewhere
    return Hardening(recommended, deviations, elsewhere)


def deviating(table: Hardening, values: Mapping[str, str]) -> tuple[str, ...]:
    """Return the symbols that do not have their recommended value, sorted."""
    return tuple(
        symbol
        for symbol, recommended in sorted(table.recommended.items())
        if not _follows(config.value_of(values, symbol), recommended)
    )


def problems(table: Hardening, values: Mapping[str, str]) -> Iterator[str]:
    """Yield a message for each unlisted deviation and each obsolete listed deviation."""
    deviating_symbols = deviating(table, values)
    for symbol in deviating_symbols:
        if symbol not in table.deviations:
            expected = table.recommended[symbol]
            value = config.value_of(values, symbol)
            yield f"CONFIG_{symbol} is {value}, {expected} is recommended, and no reason is given"
    for symbol in sorted(set(table.deviations) - set(deviating_symbols)):
        yield f"CONFIG_{symbol} is as recommended; drop its deviation"


def unexplained_failures(table: Hardening, report: str) -> Iterator[str]:
    """Yield a message for each kernel-hardening-checker failure that `table` does not cover.

    Raises:
        KernelError: `report` is not that tool's JSON output.
    """
    try:
        rows = json.loads(report)
        failed = [
            str(row["option_name"]).removeprefix("CONFIG_")
            for row in rows
            if row["type"] == "kconfig" and str(row["check_result"]).startswith("FAIL")
        ]
    except (ValueError, KeyError, TypeError) as error:
        raise KernelError(f"not a report of kernel-hardening-checker: {error!r}") from error
    for symbol in sorted(set(failed) - set(table.deviations) - set(table.elsewhere)):
        if symbol in table.recommended:
            yield f"CONFIG_{symbol} fails kernel-hardening-checker and deviates without a reason"
        else:
            yield f"CONFIG_{symbol} fails kernel-hardening-checker and is not in the table"


def _follows(value: str, recommended: str) -> bool:
    if len(recommended) > 2 and recommended.startswith("*") and recommended.endswith("*"):
        required_items = set(recommended.strip("*").split(","))
        return required_items.issubset(value.strip('"').split(","))
    return value == recommended


def main(argv: Sequence[str]) -> int:
    """Check a config and print one line per problem. Return 1 if there are problems."""
    parser = argparse.ArgumentParser(prog="tools.kernel.hardening", description=__doc__)
    parser.add_argument("table", type=Path)
    parser.add_argument("config", type=Path)
    parser.add_argument("--checker", type=Path, metavar="JSON")
    options = parser.parse_args(argv)
    table = parse(textfile.read(options.table), options.table.name)
    messages = list(problems(table, config.parse(options.config.read_text())))
    if options.checker:
        messages += unexplained_failures(table, options.checker.read_text())
    for line in messages:
        print(f"error: {line}")
    followed = len(table.recommended) - len(table.deviations)
    print(f"{followed} recommendations followed, {len(table.deviations)} deviations explained")
    return 1 if messages else 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except StrakeError as error:
        sys.exit(error.render())
    except OSError as error:
        sys.exit(f"error: {error.filename}: {error.strerror}")
