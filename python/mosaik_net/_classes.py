"""Reads the fields of dataclasses, typed dictionaries, named tuples and Pydantic models."""

import dataclasses
import functools
import inspect
import re
import sys
import types
import typing
from collections.abc import Callable, Collection
from typing import Annotated, Any, NamedTuple

from ._aliases import special_name, substitute, unwrap

if sys.version_info >= (3, 14):
    from annotationlib import Format

    _annotations = functools.partial(inspect.get_annotations, format=Format.FORWARDREF)
    _signature = functools.partial(inspect.signature, annotation_format=Format.FORWARDREF)
else:
    _annotations, _signature = inspect.get_annotations, inspect.signature


class Field(NamedTuple):
    attribute: str
    hint: Any
    is_required: bool
    substitute: Callable[[Any], object] | None = None
    """Returns the value to send in place of the actual one, if the class can exclude the field."""


class Record(NamedTuple):
    fields: list[Field]
    build: Callable[[dict[str, Any]], Any] | None
    """Makes an instance from the values by attribute. `None` if that dictionary is the instance."""
    is_positional: bool = False
    may_change: bool = False
    """Whether `build` runs the program's code, which may convert or refuse the values."""


def hints_of(owner: Any, only: Collection[str] | None = None) -> dict[str, Any]:
    """Resolves hints. Those outside `only` may have names that exist just for type checkers."""
    # A class in a function can refer to itself, but is not among its module's names.
    names = {**vars(owner), owner.__name__: owner} if isinstance(owner, type) else {}
    classes = {name: it for name, it in names.items() if isinstance(it, type)}
    parts = [owner] if only is None else [_reduced(it, only) for it in reversed(owner.__mro__)]
    hints: dict[str, Any] = {}
    try:
        for part in parts:
            hints |= typing.get_type_hints(part, localns=classes, include_extras=True)
    except NameError as error:
        raise TypeError(
            f"cannot resolve the hints of {owner.__name__}: {error}; "
            "define or import that name at the top level of its module"
        ) from None
    return hints


def _reduced(cls: type, names: Collection[str]) -> type:
    """Returns a stand-in for `cls` that has only these annotations."""
    kept = {name: it for name, it in _annotations(cls).items() if name in names}
    scope = {"__module__": cls.__module__, "__type_params__": getattr(cls, "__type_params__", ())}
    return type(cls.__name__, (), {**scope, "__annotations__": kept})


def record(cls: type[Any]) -> Record | None:
    """Returns `None` for a class that does not declare its fields."""
    if dataclasses.is_dataclass(cls):
        return _dataclass(cls)
    if hasattr(cls, "__required_keys__"):
        return _typed_dict(cls)
    if hasattr(cls, "model_fields"):
        return _model(cls)
    if hasattr(cls, "_field_defaults"):
        hints, defaults = hints_of(cls, cls._fields), cls._field_defaults
        fields = [_field(cls, it, hints.get(it, Any), it not in defaults) for it in cls._fields]
        return Record(fields, lambda values: cls(**values), True, "_fields" not in vars(cls))
    return None


def _pydantic_field(cls: type[Any], name: str) -> Any:
    return (getattr(cls, "model_fields", None) or getattr(cls, "__pydantic_fields__", {})).get(name)


def _field(cls: type[Any], name: str, hint: Any, is_required: bool) -> Field:
    hint = substitute(hint, lambda it: cls if special_name(it) == "Self" else it)
    own = _pydantic_field(cls, name)
    # Pydantic also heeds its `Field` in the other classes that a model contains.
    declared = getattr(cls, "__dataclass_fields__", {}).get(name)
    others = [*getattr(hint, "__metadata__", ()), *unwrap(hint)[1].values()]
    others.append(getattr(declared, "default", None))
    for info in [own] if own else others:
        if hasattr(info, "get_default") and (info.exclude or getattr(info, "exclude_if", None)):
            return Field(name, hint, is_required, functools.partial(_sent, name, info, declared))
    return Field(name, hint, is_required)


def has_default(cls: type[Any], name: str) -> bool:
    """Returns whether the class fills in a missing field, with a default other than `None`."""
    if info := _pydantic_field(cls, name):
        return not info.is_required() and info.default is not None
    if declared := getattr(cls, "__dataclass_fields__", {}).get(name):
        if declared.default is dataclasses.MISSING:
            return declared.default_factory is not dataclasses.MISSING
        # An ordinary dataclass would take Pydantic's `Field` itself for the value.
        return declared.default is not None and not hasattr(declared.default, "get_default")
    return getattr(cls, "_field_defaults", {}).get(name) is not None


def _sent(name: str, info: Any, declared: Any, value: object) -> object:
    if not info.exclude and not info.exclude_if(value):
        return value
    if getattr(info, "default_factory_takes_validated_data", False):
        raise ValueError(f"{name!r} is excluded, and its default depends on other fields")
    if not info.is_required():
        return info.get_default(call_default_factory=True)
    if declared and declared.default_factory is not dataclasses.MISSING:
        return declared.default_factory()
    if declared and not isinstance(declared.default, (type(info), type(dataclasses.MISSING))):
        return declared.default
    raise ValueError(f"{name!r} is excluded, and has no default to send in its place")


def setting(cls: type, name: str) -> object:
    """Returns a setting of a Pydantic class."""
    if hasattr(cls, "__pydantic_validator__"):
        return getattr(cls, "model_config", getattr(cls, "__pydantic_config__", {})).get(name)
    return None


def extras(instance: Any) -> dict[str, Any]:
    """Returns the undeclared fields that Pydantic has kept."""
    if hasattr(instance, "__pydantic_extra__"):
        return instance.__pydantic_extra__ or {}
    if setting(type(instance), "extra") != "allow":
        return {}
    declared = instance.__dataclass_fields__
    return {it: value for it, value in vars(instance).items() if it not in declared}


def without_extras(instance: Any) -> Any:
    if names := list(extras(instance)):
        raise ValueError(f"the extra fields {names} would be lost; declare them in the class")
    return instance


def check_subclass(cls: type, instance: object) -> None:
    """Refuses an instance that would not equal the `cls` that a receiver builds from it."""
    actual = instance.__class__
    if actual is cls or isinstance(instance, tuple):
        return
    ours, theirs = (
        {field.attribute for field in it.fields} if it else set()
        for it in map(record, (cls, actual))
    )
    lost = f", without the fields {sorted(theirs - ours)}" if theirs - ours else ""
    raise TypeError(
        f"a {actual.__name__} would arrive as a {cls.__name__}{lost}; "
        "convert it, or name both classes in a union"
    )


def _only_assigns(cls: Any, names: list[str]) -> bool:
    """Returns whether constructing a dataclass runs no code but that which `dataclass` wrote."""

    def is_generated(method: Any) -> bool:
        code = getattr(method, "__code__", None)
        name = getattr(code, "co_qualname", "__create_fn__")
        return code is None or (code.co_filename == "<string>" and name.startswith("__create_fn__"))

    methods = [cls.__init__, cls.__new__, cls.__setattr__, cls.__getattribute__, type(cls).__call__]
    attributes = [inspect.getattr_static(cls, it, None) for it in names]
    return (
        not hasattr(cls, "__post_init__")
        and all(map(is_generated, methods))
        and all(
            type(it) is types.MemberDescriptorType for it in attributes if hasattr(it, "__set__")
        )
    )


def _dataclass(cls: type[Any]) -> Record:
    # `dataclass` overlooks a quoted `ClassVar` that `from __future__` has quoted again.
    declared = [
        it for it in dataclasses.fields(cls) if not re.match(r"'(\w+\.)?ClassVar\b", str(it.type))
    ]
    names, computed = [it.name for it in declared], [it.name for it in declared if not it.init]
    hints = hints_of(cls, names)

    def build(values: dict[str, Any]) -> Any:
        later = {name: values.pop(name) for name in computed if name in values}
        instance = cls(**values)
        for name, value in later.items():
            object.__setattr__(instance, name, value)
        return instance

    fields = [
        _field(
            cls,
            it.name,
            hints[it.name],
            it.init and it.default is it.default_factory is dataclasses.MISSING,
        )
        for it in declared
    ]
    parameters = _signature(cls).parameters
    positional = [it.name for it in parameters.values() if it.kind is it.POSITIONAL_OR_KEYWORD]
    is_plain = {*parameters, *computed} == {*names} and _only_assigns(cls, names)
    return Record(fields, build, positional == names, not is_plain)


def _typed_dict(cls: type[Any]) -> Record:
    fields = []
    for name, hint in hints_of(cls).items():
        is_required, markers = name in cls.__required_keys__, list[object]()
        while origin := typing.get_origin(hint):
            if (word := special_name(origin)) in ("Required", "NotRequired"):
                is_required = word == "Required"
            elif word != "ReadOnly" and origin is not Annotated:
                break
            hint, *inner = typing.get_args(hint)
            markers[:0] = inner
        fields.append(_field(cls, name, _annotated(hint, markers), is_required))
    return Record(fields, None)


def _annotated(hint: Any, markers: list[object]) -> Any:
    return Annotated[(hint, *markers)] if markers else hint


def _model(cls: type[Any]) -> Record:
    # A model that names a later class stays incomplete until its first use.
    if not getattr(cls, "__pydantic_complete__", True):
        cls.model_rebuild(raise_errors=False)
    fields, keywords = [], {}
    for name, it in cls.model_fields.items():
        fields.append(_field(cls, name, _annotated(it.annotation, it.metadata), it.is_required()))
        aliases = getattr(it.validation_alias, "choices", [it.validation_alias or name])
        keywords[name] = next((alias for alias in aliases if isinstance(alias, str)), "")
        if not keywords[name]:
            raise TypeError(f"{cls.__name__}.{name}: an AliasPath is not supported")
    return Record(
        fields, lambda values: cls(**{keywords[it]: values[it] for it in values}), may_change=True
    )
