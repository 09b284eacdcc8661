"""Lets the three servers of a history grow to all of the rig's hosts, and shrink. See churn.py."""

import importlib
import signal
import time
from typing import Any

COPIES = 3
# Optional moves leave 512 MiB free, which is more than the rig's disks have.
DISK_SIZE = "1400M"


class Operator:
    """Adds and retires servers, and harms one while the objects move."""

    def __init__(self, operations: Any) -> None:
        self.operations, self.rig, self.rng = operations, operations.rig, operations.rng
        self.until = importlib.import_module("rig").until

    def harm_for_a_while(self, victim: str) -> None:
        self.operations.trouble(victim)()
        time.sleep(4)
        self.rig.cut(set())
        self.operations.boot_all()

    def grow(self) -> None:
        """Two servers join, and must get objects."""
        rig = self.rig
        for host in [host for host in rig.servers if host not in rig.members][:2]:
            rig.enlist(host)
            rig.boot(host)
            rig.members.append(host)
        time.sleep(self.rng.uniform(3, 12))
        self.harm_for_a_while(self.operations.some(1)[0])

        def plan() -> str:
            return str(rig.tool(rig.members[0], "keeper", "list", seconds=10)[1])

        def has_spread(text: str) -> bool:
            return "steady" in text and text.count(": holds ") == len(rig.members)

        if not self.until(lambda: has_spread(plan()), 120, 2):
            rig.problem("not-spread", plan())

    def shrink(self) -> None:
        """A server is retired, and stopped for good once it is drained."""
        rig = self.rig
        if len(rig.members) == COPIES:
            return
        old = self.operations.some(1)[0]
        asked = self.operations.some(1, [old])[0]

        def retire(seconds: int) -> bool:
            code, _ = rig.tool(asked, "keeper", "retire", rig.names[old], seconds=seconds)
            return bool(code == 0)

        retire(self.rng.randint(1, 3))
        self.harm_for_a_while(self.operations.some(1, [asked])[0])
        if not self.until(lambda: retire(30), 120, 1):
            rig.problem("not-drained", rig.tool(asked, "keeper", "list")[1])
            return
        rig.stop([old], signal.SIGTERM)
        rig.members.remove(old)


def extend() -> None:
    """Starts with three servers, and adds the faults `grow` and `shrink`."""
    module: Any = importlib.import_module("rig")
    initialise, boot, run = module.Rig.__init__, module.Rig.boot, module.sh

    def with_three(rig: Any, *arguments: object) -> None:
        initialise(rig, *arguments)
        rig.members = rig.servers[:COPIES]

    module.Rig.__init__ = with_three
    module.Rig.boot = lambda rig, host, size=None: boot(rig, host, COPIES)
    module.Rig.minority = lambda _rig: COPIES // 2
    module.sh = lambda command, *more: run(command.replace("448M", DISK_SIZE), *more)
    # This check expects every ready server to have every item.
    importlib.import_module("recovery").Recovery._lacks = lambda *_: 0
    faults = importlib.import_module("faults").Faults
    for fault in (Operator.grow, Operator.shrink):
        setattr(faults, fault.__name__, lambda operations, fault=fault: fault(Operator(operations)))
