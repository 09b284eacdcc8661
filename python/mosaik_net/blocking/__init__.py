"""The handles of `mosaik_net` for programs without an event loop. Threads can share them."""

from ._calls import Caller, Handler
from ._jobs import Job
from ._locks import Guard, Lock, Locks
from ._machines import History, Machine
from ._maps import Map, Transaction, Watch
from ._network import Network
from ._queues import Queue, QueueJob, QueueWorker
from ._streams import Consumer, Producer
from ._topics import Batch, Reader, Topic, TopicJob, TopicWorker

__all__ = [
    "Batch",
    "Caller",
    "Consumer",
    "Guard",
    "Handler",
    "History",
    "Job",
    "Lock",
    "Locks",
    "Machine",
    "Map",
    "Network",
    "Producer",
    "Queue",
    "QueueJob",
    "QueueWorker",
    "Reader",
    "Topic",
    "TopicJob",
    "TopicWorker",
    "Transaction",
    "Watch",
]
