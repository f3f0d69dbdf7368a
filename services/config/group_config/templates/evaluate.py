"""Executes a parsed template. A value from etcd is only ever data: it is never parsed again."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Iterable

from services.config.group_config.templates.functions import FUNCTIONS, Inputs
from services.config.group_config.templates.syntax import (
    Action,
    Body,
    Call,
    Constant,
    Expression,
    Field,
    Template,
)
from services.config.group_config.templates.values import (
    MAX_TEXT,
    Pair,
    TemplateError,
    text_of,
    to_bytes,
    type_name,
)
from services.lib.text.sizes import mebibytes

_MAX_STEPS = 2_000_000

_Scope = ChainMap[str, object]
"""The variables, and under the name `.` the cursor: the current value, which Go calls dot."""


def evaluate(template: Template, inputs: Inputs, data: object = None) -> bytes:
    """Return the output of a template. `data` is the initial cursor. Raises TemplateError."""
    run = _Evaluation(template, inputs)
    try:
        run.body(template.body, ChainMap({".": data, "$": data}))
        return to_bytes("".join(run.output))
    except TemplateError as error:
        raise TemplateError(error.message, run.line) from None
    except RecursionError:
        raise TemplateError("a template or a value is nested too deeply", run.line) from None


class _Evaluation:
    def __init__(self, template: Template, inputs: Inputs) -> None:
        self._template = template
        self._inputs = inputs
        self._steps = 0
        self._size = 0
        self.output: list[str] = []
        self.line = 0

    def body(self, nodes: Body, scope: _Scope) -> str:
        """Execute nodes. Return `break` or `continue` if such an action has ended them."""
        self._steps += 1 + len(nodes)
        if self._steps > _MAX_STEPS:
            raise TemplateError(f"the template takes more than {_MAX_STEPS} steps")
        for node in nodes:
            if isinstance(node, str):
                self._write(node)
            elif jump := self._action(node, scope):
                return jump
        return ""

    def _write(self, text: str) -> None:
        self._size += len(text)
        if self._size > MAX_TEXT:
            raise TemplateError(f"the result is larger than {mebibytes(MAX_TEXT)}")
        self.output.append(text)

    def _action(self, action: Action, scope: _Scope) -> str:
        self.line = action.line
        value = self._value(action.value, scope)
        match action.kind:
            case "print" if action.variables:
                _assign(action, [value], scope)
            case "print":
                self._write(text_of(value))
            case "template":
                named = self._template.definitions[action.template]
                self.body(named, ChainMap({".": value, "$": value}))
            case "range":
                return self._range(action, value, scope)
            case "if" | "with":
                inner = scope.new_child({".": value} if value and action.kind == "with" else {})
                _assign(action, [value], inner)
                return self.body(action.body if value else action.otherwise, inner)
            case jump:  # "break" or "continue"
                return jump
        return ""

    def _range(self, action: Action, value: object, scope: _Scope) -> str:
        entries: Iterable[tuple[object, object]] = ()
        if isinstance(value, dict):
            entries = ((key, value[key]) for key in sorted(value))
        elif isinstance(value, list):
            entries = enumerate(value)
        elif value is not None:
            raise TemplateError(f"range cannot iterate over {type_name(type(value))}")
        if not value:
            inner = scope.new_child()
            _assign(action, [value, value], inner)
            return self.body(action.otherwise, inner)
        for key, item in entries:
            inner = scope.new_child({".": item})
            _assign(action, [key, item], inner)
            if self.body(action.body, inner) == "break":
                break
        return ""

    def _value(self, expression: Expression, scope: _Scope) -> object:
        match expression:
            case Constant():
                return expression.value
            case Field():
                return _field(self._value(expression.subject, scope), expression.name)
            case Call(name):
                arguments: list[object] = []
                for argument in expression.arguments:
                    value = self._value(argument, scope)
                    arguments.append(value)
                    if (name == "or" and value) or (name == "and" and not value):
                        break  # the remaining arguments are not evaluated
                return FUNCTIONS[name].apply(name, self._inputs, arguments)
        return scope.get(expression.name)


def _assign(action: Action, values: list[object], scope: _Scope) -> None:
    """Set the variables of an action to the last of `values`.

    For `range`, `values` are the key and the item, so a single variable gets the item.
    `:=` declares a variable in `scope`. `=` changes it in the innermost scope that has it.
    """
    for name, value in zip(reversed(action.variables), reversed(values), strict=False):
        if action.declares:
            scope[name] = value
        else:
            owner = next((variables for variables in scope.maps if name in variables), scope)
            owner[name] = value


def _field(subject: object, name: str) -> object:
    if subject is None:
        return None
    if isinstance(subject, dict):
        return subject.get(name)
    if isinstance(subject, Pair) and name in ("Key", "Value"):
        return subject.key if name == "Key" else subject.value
    raise TemplateError(f"{type_name(type(subject))} has no field {name}")
