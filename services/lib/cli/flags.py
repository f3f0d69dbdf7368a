"""Command-line flags in the syntax of Go's `flag` package or of pflag, with their error messages.

A value follows `=` or is the next word. A switch takes a value only after `=`, as in `--tls=false`.
Flags may stand among the arguments, and `--` ends them. `Dialect` has the differences between the
original programs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from services.lib.cli.values import boolean
from services.lib.errors import StrakeError
from services.lib.text.gotext import quote_text


class FlagError(StrakeError):
    """A command line or a variable is invalid. Each program chooses the exit status."""


class UnknownFlagError(FlagError):
    """A flag is not defined. `name` is the flag without its dashes."""

    def __init__(self, message: str, name: str) -> None:
        super().__init__(message)
        self.name = name


class Flag(NamedTuple):
    """The declaration of a flag.

    Attributes:
        help: its description. A flag without one is hidden.
        parse: converts its text, and raises ValueError with the reason. `boolean` makes a switch.
        default: the value if it is not set. A string that is not empty goes through `parse`.
        short: a second name, usually one letter.
        repeated: whether its values add up to a tuple. If `parse` returns tuples, they are joined.
            Otherwise the last value counts.
        required: whether it must be set. See `Parsed.missing`.
        alone: its text if it is given without `=`. It then never takes the next word.
        variable: the environment variable that sets it if the command line does not.
    """

    name: str
    help: str = ""
    parse: Callable[[str], Any] = str
    default: Any = None
    short: str = ""
    repeated: bool = False
    required: bool = False
    alone: str = ""
    variable: str = ""

    @property
    def field(self) -> str:
        """The name as an identifier."""
        return self.name.replace("-", "_")

    @property
    def takes_value(self) -> bool:
        """Whether it takes the next word if it has no `=`."""
        return not self.alone and self.parse is not boolean

    @property
    def initial(self) -> Any:
        """The value if it is not set. Without a default, that is False, `()` or None."""
        if self.default is None:
            if self.repeated:
                return ()
            return False if self.parse is boolean else None
        is_text = self.default and isinstance(self.default, str)
        return self.parse(self.default) if is_text else self.default

    @property
    def default_text(self) -> str:
        """The default as it would be written on a command line."""
        if isinstance(self.default, tuple):
            return ",".join(map(str, self.default))
        if isinstance(self.default, bool):
            return str(self.default).lower()
        return "" if self.default is None else str(self.default)


HELP = Flag("help", "Show help", boolean, short="h")


def with_variables(prefix: str, flags: Iterable[Flag]) -> tuple[Flag, ...]:
    """Give each flag a variable: with the prefix `ETCD_`, `--data-dir` gets ETCD_DATA_DIR."""
    return tuple(flag._replace(variable=prefix + flag.field.upper()) for flag in flags)


class Dialect(NamedTuple):
    """The syntax of one program. By default, every name takes one dash or two, as in Go.

    Attributes:
        pflag: whether names take two dashes and shorthands one. Errors are then worded as pflag's.
        combined: whether `-it` may mean `-i -t`, and `-n5` may mean `-n 5`. pflag implies it.
        arguments: whether the program takes arguments.
        flags_end_after: if not 0, all words after this many arguments are arguments too.
        unknown_after: after this many arguments, an unknown flag is an argument.
        resume: a word that ends the effect of `--`, and is otherwise ignored.
        extra_dashes: whether a name may have more than two dashes.
        one_spelling: whether it is an error to use both names of a flag.
    """

    pflag: bool = False
    combined: bool = False
    arguments: bool = True
    flags_end_after: int = 0
    unknown_after: int | None = None
    resume: str | None = None
    extra_dashes: bool = False
    one_spelling: bool = False


GO = Dialect()
PFLAG = Dialect(pflag=True)


class Token(NamedTuple):
    """A flag with its text, or an argument, whose `flag` is None.

    `spelling` is the name that was used. For an argument it is empty, or `--` after that word.
    """

    flag: Flag | None
    text: str
    spelling: str = ""


class Parsed(NamedTuple):
    """A parsed command line.

    Attributes:
        values: the value of every flag, by name.
        origins: for each flag that was set, in order, `--name` or the name of its variable.
        dash: the number of arguments before `--`, or None if there was no `--`.
        missing: the required flags that are unset or empty, as `--name`. The program reports them,
            unless it was asked for help.
    """

    args: tuple[str, ...]
    values: dict[str, Any]
    origins: dict[str, str]
    dash: int | None
    missing: tuple[str, ...]

    @property
    def fields(self) -> dict[str, Any]:
        """The values by `Flag.field`, for a dataclass or a namespace."""
        return {name.replace("-", "_"): value for name, value in self.values.items()}


def parse(
    argv: Sequence[str],
    flags: Iterable[Flag],
    dialect: Dialect = GO,
    environment: Mapping[str, str] | None = None,
) -> Parsed:
    """Parse a command line without the program's name. An empty variable counts as unset.

    Raises:
        FlagError: a flag is unknown, or a value is missing or invalid.
    """
    declared = {flag.name: flag for flag in flags}
    scanner = _Scanner(argv, declared.values(), dialect)
    args: list[str] = []
    given: dict[str, Any] = {}
    origins: dict[str, str] = {}
    for flag, text, spelling in scanner:
        if flag is None:
            args.append(text)
            continue
        try:
            _store(given, flag, text)
        except ValueError as error:
            raise FlagError(f"{_invalid(flag, text, spelling, dialect)}: {error}") from None
        origins[flag.name] = f"--{flag.name}"
    origins |= _store_variables(given, declared.values(), environment or {})
    values = {name: given.get(name, flag.initial) for name, flag in declared.items()}
    required = (name for name, flag in declared.items() if flag.required)
    missing = tuple(f"--{name}" for name in required if values[name] in (None, "", ()))
    return Parsed(tuple(args), values, origins, scanner.dash, missing)


def scan(argv: Sequence[str], flags: Iterable[Flag], dialect: Dialect = GO) -> Iterator[Token]:
    """Yield the flags and arguments in order, unconverted. Raises FlagError on the way."""
    return iter(_Scanner(argv, flags, dialect))


def first_argument(
    argv: Sequence[str], flags: Iterable[Flag], dialect: Dialect = GO, *, greedy: bool = False
) -> int | None:
    """Return the index of the first argument before any `--`, which usually names a command.

    Nothing is validated. An unknown flag takes the next word only if `greedy` is set, as in Cobra.
    """
    takes_value = _takes_value_by_word(flags, dialect)
    index = 0
    while index < len(argv) and (word := argv[index]) != "--":
        if not is_flag(word):
            return index
        is_single_flag = word.startswith("--") or len(word) == len("-x")
        unknown_takes_value = greedy and is_single_flag and "=" not in word
        index += 2 if takes_value.get(word, unknown_takes_value) else 1
    return None


def _takes_value_by_word(flags: Iterable[Flag], dialect: Dialect) -> dict[str, bool]:
    takes_value: dict[str, bool] = {}
    for flag in flags:
        for name in filter(None, (flag.name, flag.short)):
            pflag_dash = "--" if name == flag.name else "-"
            dashes = (pflag_dash,) if dialect.pflag else ("-", "--")
            takes_value |= {dash + name: flag.takes_value for dash in dashes}
    return takes_value


def is_flag(word: str) -> bool:
    """Return whether a word looks like a flag. A single dash is an argument."""
    return word.startswith("-") and word != "-"


def _store(given: dict[str, Any], flag: Flag, text: str) -> None:
    value = flag.parse(text)
    if flag.repeated:
        added = value if isinstance(value, tuple) else (value,)
        value = (*given.get(flag.name, ()), *added)
    given[flag.name] = value


def _store_variables(
    given: dict[str, Any], flags: Iterable[Flag], environment: Mapping[str, str]
) -> dict[str, str]:
    """Set the flags that are not `given` from their variables, and return those by flag."""
    origins = {}
    for flag in flags:
        if flag.name not in given and (text := environment.get(flag.variable, "")):
            try:
                _store(given, flag, text)
            except ValueError as error:
                message = f"invalid value {quote_text(text)} for {flag.variable}: {error}"
                raise FlagError(message) from None
            origins[flag.name] = flag.variable
    return origins


def _invalid(flag: Flag, text: str, spelling: str, dialect: Dialect) -> str:
    if dialect.pflag:
        short = f"-{flag.short}, " if flag.short else ""
        return f'invalid argument {quote_text(text)} for "{short}--{flag.name}" flag'
    if flag.takes_value:
        return f"invalid value {quote_text(text)} for flag -{spelling}"
    return f"invalid boolean value {quote_text(text)} for -{spelling}"


class _Scanner:
    """Splits a command line into tokens. `dash` is set when `--` has been read."""

    def __init__(self, argv: Sequence[str], flags: Iterable[Flag], dialect: Dialect) -> None:
        self.dash: int | None = None
        self._words = iter(argv)
        self._dialect = dialect
        self._names = {flag.name: flag for flag in flags}
        self._shorts = {flag.short: flag for flag in self._names.values() if flag.short}
        self._spellings: dict[str, str] = {}

    def __iter__(self) -> Iterator[Token]:
        dialect = self._dialect
        argument_count = 0
        is_after_dashes = False
        for word in self._words:
            flags_ended = is_after_dashes or 0 < dialect.flags_end_after <= argument_count
            if word == dialect.resume:
                is_after_dashes = False
            elif word == "--" and not flags_ended:
                if self.dash is None:
                    self.dash = argument_count
                is_after_dashes = True
            elif (
                is_flag(word) and not flags_ended and (tokens := self._flags(word, argument_count))
            ):
                yield from tokens
            else:
                self._require_arguments(word)
                argument_count += 1
                yield Token(None, word, "--" if is_after_dashes else "")

    def _require_arguments(self, word: str) -> None:
        if not self._dialect.arguments:
            hint = f"write --FLAG={word}" if word in ("true", "false") else ""
            raise FlagError(f"unexpected argument {quote_text(word)}", hint)

    def _flags(self, word: str, arguments: int) -> list[Token]:
        """Return the flags in a word, or nothing if the dialect takes it for an argument."""
        dialect = self._dialect
        if dialect.pflag and not word.startswith("--"):
            return self._shorthands(word)
        body = word.lstrip("-") if dialect.extra_dashes else word[1:].removeprefix("-")
        name, equals, text = body.partition("=")
        shown = f"--{name}" if dialect.pflag else f"-{name}"
        flag = self._names.get(name) or (None if dialect.pflag else self._shorts.get(name))
        if flag is not None:
            return [self._token(flag, name, text if equals else None, shown)]
        if dialect.combined and word[1] in self._shorts and self._is_combination(word):
            return self._shorthands(word)
        if dialect.unknown_after is not None and arguments >= dialect.unknown_after:
            return []
        raise self._unknown(word, name, shown)

    def _unknown(self, word: str, name: str, shown: str) -> FlagError:
        if not name or name.startswith("-"):
            return FlagError(f"bad flag syntax: {word}")
        problem = "unknown flag" if self._dialect.pflag else "flag provided but not defined"
        return UnknownFlagError(f"{problem}: {shown}", name)

    def _is_combination(self, word: str) -> bool:
        """Return whether all letters are shorthands, up to the first that takes a value."""
        for letter in word[1:].partition("=")[0]:
            if letter not in self._shorts:
                return False
            if self._shorts[letter].takes_value:
                return True
        return True

    def _shorthands(self, word: str) -> list[Token]:
        tokens = []
        letters = word[1:]
        while letters:
            letter = letters[0]
            letters = letters[1:]
            text = None
            if (flag := self._shorts.get(letter)) is None:
                raise UnknownFlagError(f"unknown shorthand flag: '{letter}' in {word}", letter)
            if letters.startswith("=") or (letters and flag.takes_value):
                text = letters.removeprefix("=")
                letters = ""
            tokens.append(self._token(flag, letter, text, f"'{letter}' in {word}"))
        return tokens

    def _token(self, flag: Flag, spelling: str, text: str | None, shown: str) -> Token:
        first = self._spellings.setdefault(flag.name, spelling)
        if self._dialect.one_spelling and first != spelling:
            raise FlagError(f"Cannot use two forms of the same flag: {flag.short} {flag.name}")
        if text is None:
            text = next(self._words, None) if flag.takes_value else (flag.alone or "true")
        if text is None:
            raise FlagError(f"flag needs an argument: {shown}")
        return Token(flag, text, spelling)
