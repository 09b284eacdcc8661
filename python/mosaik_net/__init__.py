"""Processes that share a network name stream to each other, call each other and share state.

Start with `Network` under asyncio, or with `blocking.Network`.

PYTEST_DONT_REWRITE
"""

from . import _native, blocking
from ._aio._calls import Caller, Handler
from ._aio._jobs import Job
from ._aio._locks import Guard, Lock, Locks
from ._aio._machines import History, Machine
from ._aio._maps import Map, Transaction, Watch
from ._aio._network import Network
from ._aio._queues import Queue, QueueJob, QueueWorker
from ._aio._streams import Consumer, Producer
from ._aio._topics import Batch, Reader, Topic, TopicJob, TopicWorker
from ._errors import (
    ApplicationError,
    ClosedError,
    ConflictError,
    DisplacedError,
    EndOfStream,
    Error,
    ForkedError,
    FullError,
    GapError,
    HandlerFailure,
    IdReusedError,
    InvalidValueError,
    LeaseLostError,
    NotAllowedError,
    NotFoundError,
    SkippedError,
    TimeoutError,
    UnavailableError,
    UndeliveredError,
    UnknownOutcomeError,
    UnreadableError,
    WrongTypeError,
)
from ._functions import current_caller
from ._hints import (
    ByteVec,
    Length,
    Name,
    Raw,
    char,
    f32,
    f64,
    i8,
    i16,
    i32,
    i64,
    i128,
    u8,
    u16,
    u32,
    u64,
    u128,
)
from ._predecessor import Predecessor
from ._results import Changes, DeadLetter, Item, Pending, PendingItem, Receipt, Recorded, Token
from ._shapes import shape
from ._tickets import Jwt, issue_ticket

__all__ = [
    "ApplicationError",
    "Batch",
    "ByteVec",
    "Caller",
    "Changes",
    "ClosedError",
    "ConflictError",
    "Consumer",
    "DeadLetter",
    "DisplacedError",
    "EndOfStream",
    "Error",
    "ForkedError",
    "FullError",
    "GapError",
    "Guard",
    "Handler",
    "HandlerFailure",
    "History",
    "IdReusedError",
    "InvalidValueError",
    "Item",
    "Job",
    "Jwt",
    "LeaseLostError",
    "Length",
    "Lock",
    "Locks",
    "Machine",
    "Map",
    "Name",
    "Network",
    "NotAllowedError",
    "NotFoundError",
    "Pending",
    "PendingItem",
    "Predecessor",
    "Producer",
    "Queue",
    "QueueJob",
    "QueueWorker",
    "Raw",
    "Reader",
    "Receipt",
    "Recorded",
    "SkippedError",
    "TimeoutError",
    "Token",
    "Topic",
    "TopicJob",
    "TopicWorker",
    "Transaction",
    "UnavailableError",
    "UndeliveredError",
    "UnknownOutcomeError",
    "UnreadableError",
    "Watch",
    "WrongTypeError",
    "blocking",
    "char",
    "current_caller",
    "f32",
    "f64",
    "i8",
    "i16",
    "i32",
    "i64",
    "i128",
    "issue_ticket",
    "shape",
    "u8",
    "u16",
    "u32",
    "u64",
    "u128",
]
__version__ = _native.VERSION
