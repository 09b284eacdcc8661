"""Reads the fields of dataclasses, typed dictionaries, named tuples and Pydantic models."""

import dataclasses
import inspect
import typing
from collections.abc import Callable
from typing import Annotated, Any, NamedTuple


class Field(NamedTuple):
    attribute: str
    hint: Any
    is_required: bool


class Record(NamedTuple):
    fields: list[Field]
    build: Callable[[dict[str, Any]], Any] | None
    """Makes an instance from the values by attribute. `None` if that dictionary is the instance."""
    is_positional: bool = False


def hints_of(owner: Any) -> dict[str, Any]:
    # A class in a function can refer to itself, but is not among its module's names.
    names = {**vars(owner), owner.__name__: owner} if isinstance(owner, type) else {}
    try:
        classes = {name: it for name, it in names.items() if isinstance(it, type)}
        return typing.get_type_hints(owner, localns=classes, include_extras=True)
    except NameError as error:
        raise TypeError(
            f"cannot resolve the hints of {owner.__name__}: {error}; "
            "define or import that name at the top level of its module"
        ) from None


def record(cls: type[Any]) -> Record | None:
    """Returns `None` for a class that does not declare its fields."""
    if dataclasses.is_dataclass(cls):
        return _dataclass(cls)
    if hasattr(cls, "__required_keys__"):
        return _typed_dict(cls)
    if hasattr(cls, "model_fields"):
        return _model(cls)
    if hasattr(cls, "_field_defaults"):
        hints, defaults = hints_of(cls), cls._field_defaults
        fields = [Field(it, hints.get(it, Any), it not in defaults) for it in cls._fields]
        return Record(fields, lambda values: cls(**values), is_positional=True)
    return None


def _dataclass(cls: type[Any]) -> Record:
    hints, declared = hints_of(cls), dataclasses.fields(cls)
    computed = [it.name for it in declared if not it.init]

    def build(values: dict[str, Any]) -> Any:
        later = {name: values.pop(name) for name in computed if name in values}
        instance = cls(**values)
        for name, value in later.items():
            object.__setattr__(instance, name, value)
        return instance

    fields = [
        Field(
            it.name,
            hints[it.name],
            it.init and it.default is it.default_factory is dataclasses.MISSING,
        )
        for it in declared
    ]
    parameters = inspect.signature(cls).parameters.values()
    positional = [it.name for it in parameters if it.kind is it.POSITIONAL_OR_KEYWORD]
    return Record(fields, build, positional == [it.name for it in declared])


def _typed_dict(cls: type[Any]) -> Record:
    fields = []
    for name, hint in hints_of(cls).items():
        is_required = name in cls.__required_keys__
        # By name, because they may come from `typing_extensions`.
        while (word := getattr(typing.get_origin(hint), "_name", "")) in (
            "Required",
            "NotRequired",
            "ReadOnly",
        ):
            is_required = is_required if word == "ReadOnly" else word == "Required"
            (hint,) = typing.get_args(hint)
        fields.append(Field(name, hint, is_required))
    return Record(fields, None)


def _model(cls: type[Any]) -> Record:
    fields, keywords = [], {}
    for name, it in cls.model_fields.items():
        hint: Any = Annotated[(it.annotation, *it.metadata)] if it.metadata else it.annotation
        fields.append(Field(name, hint, it.is_required()))
        aliases = getattr(it.validation_alias, "choices", [it.validation_alias or name])
        keywords[name] = next((alias for alias in aliases if isinstance(alias, str)), "")
        if not keywords[name]:
            raise TypeError(f"{cls.__name__}.{name}: an AliasPath is not supported")
    return Record(fields, lambda values: cls(**{keywords[it]: values[it] for it in values}))
