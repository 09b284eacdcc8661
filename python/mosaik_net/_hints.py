"""Type hints for the Rust types that Python has no name for."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any, TypeAlias


@dataclass(frozen=True)
class Name:
    """In `Annotated`, the name that peers have for a field, or for a member of a union."""

    name: str


@dataclass(frozen=True)
class Length:
    """In `Annotated`, makes `bytes` or a `list` an array, such as Rust's `[u8; 32]`."""

    length: int


@dataclass(frozen=True)
class Wire:
    """In `Annotated`, replaces the usual shape of a built-in type."""

    kind: str


i8: TypeAlias = Annotated[int, Wire("i8")]
i16: TypeAlias = Annotated[int, Wire("i16")]
i32: TypeAlias = Annotated[int, Wire("i32")]
i64: TypeAlias = Annotated[int, Wire("i64")]
i128: TypeAlias = Annotated[int, Wire("i128")]
u8: TypeAlias = Annotated[int, Wire("u8")]
u16: TypeAlias = Annotated[int, Wire("u16")]
u32: TypeAlias = Annotated[int, Wire("u32")]
u64: TypeAlias = Annotated[int, Wire("u64")]
u128: TypeAlias = Annotated[int, Wire("u128")]
f32: TypeAlias = Annotated[float, Wire("f32")]
f64: TypeAlias = Annotated[float, Wire("f64")]
char: TypeAlias = Annotated[str, Wire("char")]
ByteVec: TypeAlias = Annotated[bytes, Wire("list")]
"""Rust's `Vec<u8>`. Plain `bytes` are Rust's `Bytes`."""
Raw: TypeAlias = Annotated[bytes, Wire("raw")]
"""The encoding of a Rust type that implements `Datum` by hand."""

# The default of a parameter that takes a hint. Type checkers then infer `Any`.
ANY: Any = Any

if TYPE_CHECKING:
    from typing_extensions import TypeForm as TypeForm
    from typing_extensions import TypeVar

    K = TypeVar("K", default=Any)
    T = TypeVar("T", default=Any)
    R = TypeVar("R", default=Any)
    Q = TypeVar("Q", default=Any)
    A = TypeVar("A", default=Any)
else:
    from typing import TypeVar

    TypeForm = type
    K, T, R = TypeVar("K"), TypeVar("T"), TypeVar("R")
    Q, A = TypeVar("Q"), TypeVar("A")
