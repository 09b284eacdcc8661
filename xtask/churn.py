"""Runs the rig `server-faults` under `server:N`, and destroys servers without giving a command.

The rig provides the namespaces, the disks, the workloads and the checks, and reads its usual
variables, such as MOSAIK, KEEP and IDLE. Run this as root, with a Python that has mosaik_net.
"""

import argparse
import importlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import growth


class Platform:
    """Replaces machines as an autoscaling group does, which knows only their readiness."""

    def __init__(self, operations: Any) -> None:
        self.operations, self.rig, self.rng = operations, operations.rig, operations.rng

    def replace(self, old: str) -> str:
        """Destroys a server's disk and identity, and starts a blank one, maybe at its address."""
        rig = self.rig
        free = [host for host in rig.servers if host not in rig.members]
        new: str = self.rng.choice([old, *free])
        rig.say(f"{rig.names[old]} is destroyed, and a blank server starts on {new}")
        rig.stop([old])
        rig.mount(old)
        rig.members[rig.members.index(old)] = new
        rig.enlist(new)
        rig.boot(new)
        rig.list_gateways()
        return new

    def wait_ready(self, host: str) -> bool:
        if importlib.import_module("rig").until(lambda: not self.rig.unready(host)):
            return True
        self.rig.problem("no-replacement", f"{host}: {self.rig.unready(host)}")
        return False

    def destroy(self) -> None:
        """Every server is destroyed, each as soon as the last replacement is ready."""
        for host in self.operations.shuffled():
            if not self.wait_ready(self.replace(host)):
                return

    def destroy_twice(self) -> None:
        """A leader is destroyed, and so is its replacement, while it copies or takes its votes."""
        new = self.replace(self.operations.leader())
        self.wait_into_repair()
        self.wait_ready(self.replace(new))

    def destroy_in_trouble(self) -> None:
        """A leader is destroyed, and during the repair, another server crashes or is cut off."""
        new = self.replace(self.operations.leader())
        self.wait_into_repair()
        self.rng.choice([self.rig.stop, self.rig.isolate])(self.operations.some(1, [new]))
        self.operations.hold()

    def wait_into_repair(self) -> None:
        # Beside a blank server, the votes begin to move after 10 s.
        time.sleep(self.rng.triangular(1, 15, 12))


def extend(may_retire: bool) -> None:
    """Changes the role of the rig's servers, and adds the faults."""
    module = importlib.import_module("rig")
    rig_type = module.Rig
    spawn = rig_type.spawn

    def spawn_with_role(rig: Any, host: str, holder: str, *command: object, **more: Any) -> Any:
        words = [str(word) for word in command]
        if words[1] == "keeper" and not (may_retire and words[2] in ("retire", "list")):
            raise RuntimeError(f"this fault needs an operator: {' '.join(words)}")
        if words[1] == "server":
            role = words.index("--role") + 1
            words[role] = words[role].replace("keeper:", "server:")
            if not rig.has_credentials:
                words.append("--open")
        return spawn(rig, host, holder, *words, **more)

    rig_type.spawn = spawn_with_role
    faults = importlib.import_module("faults").Faults
    for fault in (Platform.destroy, Platform.destroy_twice, Platform.destroy_in_trouble):
        setattr(faults, fault.__name__, lambda operations, fault=fault: fault(Platform(operations)))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rig", type=Path, help="the rig's directory")
    parser.add_argument("config", help="one of the rig's, such as K3own or K3ownauth")
    parser.add_argument("seed", type=int)
    parser.add_argument(
        "faults",
        nargs="?",
        default="destroy",
        help="destroy (the default), destroy_twice, destroy_in_trouble, or those of the rig that "
        "need no operator, separated by commas. With grow, which shrink reverses, the cluster "
        "begins with three servers and keeps three copies",
    )
    parser.add_argument("--seconds", type=int, default=0, help="repeat the faults for this long")
    parser.add_argument("--inside", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if not (given.rig / "run.py").is_file():
        parser.error(f"{given.rig} has no run.py")
    tool = shutil.which(os.environ.get("MOSAIK", "mosaik"))
    if tool is None:
        parser.error("set MOSAIK to the path of the tool")

    if given.inside:
        os.environ["MOSAIK"] = tool
        sys.path.insert(0, str(given.rig.resolve()))
        grows = "grow" in given.faults.split(",")
        extend(grows)
        if grows:
            growth.extend()
        run = importlib.import_module("run").main
        is_clean = run(
            given.inside, given.config, str(given.seed), str(given.seconds), given.faults
        )
        return 0 if is_clean else 1
    # The rig's links, mounts and processes must not touch the machine, or outlast the run.
    isolated = ["unshare", "--net", "--mount-proc", "--pid", "--kill-child"]
    with tempfile.TemporaryDirectory() as work:
        return subprocess.call([*isolated, sys.executable, "-Bu", *sys.argv, "--inside", work])


if __name__ == "__main__":
    sys.exit(main())
