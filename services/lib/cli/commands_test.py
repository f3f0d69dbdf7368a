import json.decoder

import pytest

from services.lib.cli.commands import Command, find, find_abbreviated, in_package, similar

TABLE = (Command("help"), Command("health", exact=True), Command("stop"), Command("start"))


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("he", "help"), ("health", "health"), ("sto", "stop"), ("st", None), ("heal", None)],
)
def test_an_abbreviation_must_be_unambiguous(typed, meant):
    assert find_abbreviated(typed, TABLE) == find(meant, TABLE)


def test_no_word_abbreviates_nothing():
    assert find_abbreviated("", [Command("only")]) is None


def test_handlers_and_groups_are_imported_from_their_package():
    nested = Command("group", subcommands=(Command("scan", handler="decoder:scanstring"),))
    given, group = in_package("json", Command("given", handler=print), nested)
    assert given.load_handler() is print
    assert group.handler == ""
    assert group.load_subcommands()[0].load_handler() is json.decoder.scanstring
    (named,) = in_package("services.lib.cli", Command("group", subcommands="commands_test:TABLE"))
    assert named.load_subcommands() == TABLE


def test_a_table_imports_nothing_until_it_is_used():
    (command,) = in_package("absent", Command("run", handler="module:run"))
    with pytest.raises(ModuleNotFoundError):
        command.load_handler()


def test_a_typing_error_gets_a_suggestion():
    assert similar("strat", ["stop", "start"]) == ["start"]
    assert similar("x", ["stop", "start"]) == []
