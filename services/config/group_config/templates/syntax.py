"""Parses the language of Go's text/template.

Unknown functions, variables and templates, and wrong numbers of arguments, are errors here, so they
are found when a config is set and not when a key first takes the template down that branch.

An *action* is what stands between `{{` and `}}`. In `{{ .Name | printf "%s" }}`, it is a *pipeline*
of two *commands*, and `.Name` and `"%s"` are *operands*. A token of the kind `close` is the `}}`.
The kind `end` marks the end of the template, whereas the keyword in `{{end}}` is a `word`.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from services.config.group_config.templates import values
from services.config.group_config.templates.functions import FUNCTIONS, KEY_FUNCTIONS
from services.config.group_config.templates.tokens import Token, tokens
from services.config.group_config.templates.values import TemplateError
from services.lib.text import gotext

_CONSTANTS = {"true": True, "false": False, "nil": None}


@dataclass(frozen=True, slots=True)
class Constant:
    value: object


@dataclass(frozen=True, slots=True)
class Variable:
    """A variable, or the cursor, whose name is `.`."""

    name: str


@dataclass(frozen=True, slots=True)
class Field:
    subject: Expression
    name: str


@dataclass(frozen=True, slots=True)
class Call:
    """A function call. In a pipeline, the last argument is the previous stage."""

    function: str
    arguments: tuple[Expression, ...]


Expression = Constant | Variable | Field | Call


@dataclass(frozen=True, slots=True)
class Action:
    """`kind` is `print`, `if`, `with`, `range`, `template`, `break` or `continue`."""

    kind: str
    line: int
    value: Expression = Constant(None)
    variables: tuple[str, ...] = ()
    declares: bool = True
    """Whether `variables` are new (`:=`), and not assigned to (`=`)."""
    body: tuple[Action | str, ...] = ()
    otherwise: tuple[Action | str, ...] = ()
    template: str = ""


Body = tuple[Action | str, ...]


@dataclass(slots=True)
class Template:
    """A parsed template."""

    body: Body = ()
    definitions: dict[str, Body] = field(default_factory=dict)
    literal_keys: list[str] = field(default_factory=list)
    """The keys and patterns that it spells out."""


def parse(source: str) -> Template:
    """Parse a template. Raises TemplateError."""
    parser = _Parser(source)
    try:
        return parser.template()
    except TemplateError as error:
        raise TemplateError(error.message, error.line or parser.line) from None
    except RecursionError:
        raise TemplateError("the template is nested too deeply", parser.line) from None


class _Parser:
    def __init__(self, source: str) -> None:
        self._tokens = list(tokens(source))[::-1]
        """The remaining tokens in reverse: [-1] is the next one, and [0] is the end mark."""
        self._result = Template()
        self._variables = ["$"]
        """The variables that are in scope."""
        self._loops = 0
        """The number of `range` actions around the present position."""
        self._invoked: dict[str, int] = {}
        """The first line that names each template, which may be defined further down."""
        self.line = 1

    def template(self) -> Template:
        self._result.body = self._body()
        if (token := self._take()).kind != "end":
            raise TemplateError(f"unexpected {{{{{token.text}}}}}")
        for name, line in self._invoked.items():
            if name not in self._result.definitions:
                raise TemplateError(f'template "{name}" is not defined', line)
        return self._result

    def _take(self) -> Token:
        """Return the next token, and remove it unless it is the end mark."""
        token = self._tokens.pop() if len(self._tokens) > 1 else self._tokens[0]
        self.line = token.line
        return token

    def _accept(self, *texts: str) -> str:
        """Take the next token if it is one of the given words or marks, and return it or ""."""
        token = self._tokens[-1]
        return self._take().text if token.kind != "text" and token.text in texts else ""

    def _close(self) -> None:
        if (token := self._take()).kind != "close":
            raise TemplateError(f"unexpected {token.text[:40]}")

    def _end(self, kind: str, line: int) -> None:
        if not self._accept("end"):
            raise TemplateError(f"{{{{{kind}}}}} has no {{{{end}}}}", line)
        self._close()

    def _body(self) -> Body:
        """Parse up to `else`, `end` or the end of the template."""
        nodes: list[Action | str] = []
        outer_variables = len(self._variables)
        while (token := self._tokens[-1]).kind != "end":
            if token.kind == "text":
                nodes.append(self._take().text)
            elif token.text in ("else", "end"):
                break
            else:
                self.line = token.line
                nodes.append(self._action(token.line))
        del self._variables[outer_variables:]
        return tuple(nodes)

    def _action(self, line: int) -> Action | str:
        if kind := self._accept("if", "with", "range"):
            return self._control(kind, line)
        if kind := self._accept("define", "block", "template"):
            return self._named_template(kind, line)
        if kind := self._accept("break", "continue"):
            if not self._loops:
                raise TemplateError(f"{{{{{kind}}}}} is outside of {{{{range}}}}")
            self._close()
            return Action(kind, line)
        value, variables, declares = self._assignment(max_variables=1)
        return Action("print", line, value, variables, declares)

    def _control(self, kind: str, line: int) -> Action:
        outer_variables = len(self._variables)
        outer_loops = self._loops
        value, variables, declares = self._assignment(max_variables=2 if kind == "range" else 1)
        if kind == "range":
            self._loops += 1
        body = self._body()
        self._loops = outer_loops
        otherwise: Body = ()
        has_else = self._accept("else")
        if has_else and kind != "range" and self._accept(kind):  # `else if` or `else with`
            otherwise = (self._control(kind, self.line),)
        else:
            if has_else:
                self._close()
                otherwise = self._body()
            self._end(kind, line)
        del self._variables[outer_variables:]
        return Action(kind, line, value, variables, declares, body, otherwise)

    def _named_template(self, kind: str, line: int) -> Action | str:
        """Parse a `define` or a `template` action, or a `block`, which is both in one."""
        if (token := self._take()).kind != "string":
            raise TemplateError(f"{kind} needs a name in quotes")
        name = _string(token.text)
        has_value = kind != "define" and self._tokens[-1].kind != "close"
        value = self._pipeline() if has_value else Constant(None)
        self._close()
        if kind != "template":
            outer = (self._variables, self._loops)
            self._variables = ["$"]
            self._loops = 0
            self._result.definitions[name] = self._body()
            self._variables, self._loops = outer
            self._end(kind, line)
        self._invoked.setdefault(name, line)
        return "" if kind == "define" else Action("template", line, value, template=name)

    def _assignment(self, max_variables: int) -> tuple[Expression, tuple[str, ...], bool]:
        """Parse a pipeline with the variables before it, up to the end of the action.

        Return the pipeline, the names of the variables, and whether they are new (`:=`).
        """
        names: list[str] = []
        mark = ""
        while self._tokens[-1].kind == "variable" and self._tokens[-2].text in (",", ":=", "="):
            names.append(self._take().text)
            if (mark := self._take().text) != ",":
                break
        if len(names) > max_variables or mark == ",":
            raise TemplateError("too many variables before := or =")
        value = self._pipeline()
        self._close()
        if mark == ":=":
            self._variables += names
        return value, tuple(self._variable(name).name for name in names), mark != "="

    def _variable(self, name: str) -> Variable:
        if name not in self._variables:
            raise TemplateError(f'undefined variable "{name}"')
        return Variable(name)

    def _pipeline(self) -> Expression:
        value = self._command(())
        while self._accept("|"):
            value = self._command((value,))
        return value

    def _command(self, piped: tuple[Expression, ...]) -> Expression:
        """Parse one command. `piped` has the previous command of the pipeline, if there is one."""
        first = self._tokens[-1]
        name = self._take().text if first.kind == "word" and first.text not in _CONSTANTS else ""
        if name and name not in FUNCTIONS:
            raise TemplateError(f'function "{name}" is not supported')
        operands = []
        while self._tokens[-1].kind != "close" and self._tokens[-1].text not in ("|", ")"):
            operands.append(self._operand())
        if name:
            return self._call(name, (*operands, *piped))
        if len(operands) != 1 or piped:
            raise TemplateError("only a function takes arguments" if operands else "missing value")
        return operands[0]

    def _call(self, name: str, arguments: tuple[Expression, ...]) -> Call:
        if name not in FUNCTIONS:
            raise TemplateError(f'function "{name}" is not supported')
        FUNCTIONS[name].check_count(name, len(arguments))
        first = arguments[0] if arguments else None
        if isinstance(first, Constant) and isinstance(first.value, str):
            if name in KEY_FUNCTIONS:
                self._result.literal_keys.append(first.value)
            elif name == "printf":
                values.check_format(first.value)
        return Call(name, arguments)

    def _operand(self) -> Expression:
        token = self._take()
        value: Expression
        if token.kind == "string":
            return Constant(_string(token.text))
        if token.kind == "number":
            return Constant(_number(token.text))
        if token.kind == "word":
            is_constant = token.text in _CONSTANTS
            return Constant(_CONSTANTS[token.text]) if is_constant else self._call(token.text, ())
        if token.kind == "field":
            return _fields(Variable("."), token.text)
        if token.kind == "variable":
            value = self._variable(token.text)
        elif token.text == ".":
            return Variable(".")
        elif token.text == "(":
            value = self._pipeline()
            if not self._accept(")"):
                raise TemplateError("unclosed parenthesis")
        else:
            raise TemplateError(f"unexpected {token.text}")
        if self._tokens[-1].kind == "field" and self._tokens[-1].adjoins:
            return _fields(value, self._take().text)
        return value


def _fields(subject: Expression, chain: str) -> Expression:
    for name in chain.split(".")[1:]:
        subject = Field(subject, name)
    return subject


def _string(literal: str) -> str:
    try:
        return gotext.unquote(values.to_bytes(literal))[0].decode(errors="surrogateescape")
    except gotext.GoError:
        raise TemplateError("a string has an invalid escape") from None


def _number(literal: str) -> int | float:
    try:
        return float(literal) if "." in literal else gotext.parse_int(literal, 0)
    except ValueError:
        raise TemplateError(f"invalid number {literal[:40]}") from None
