"""Hosts with their own network and files, for checks that .ci/deploy has given fresh namespaces."""

import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from itertools import count
from pathlib import Path

from common import Word, attempt, run

TOOL, SCRATCH = map(Path, sys.argv[1:])
#: Where the hosts reach the check's own servers.
BRIDGE = "10.77.0.1"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

_numbers = count(2)


@contextmanager
def network() -> Iterator[None]:
    """Sets up the bridge and a root of credentials, and shows the logs if the check fails."""
    assert os.getpid() == 1, "run this through .ci/deploy"
    for directory in [SCRATCH, Path("/run")]:
        run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", directory)
    # Neither the caller's proxy, nor their clusters and nodes, have a part in this.
    path = os.environ["PATH"]
    os.environ.clear()
    os.environ.update(PATH=path, HOME=str(SCRATCH), MOSAIK_RUNTIME_DIR=str(SCRATCH / "run"))
    os.chdir(SCRATCH)
    bridge = f"link add hosts type bridge\naddress add {BRIDGE}/24 dev hosts\nlink set hosts up"
    run("ip", "-batch", "-", stdin=f"link set lo up\n{bridge}\n")
    run(TOOL, "credentials", "init", "shop.root")
    try:
        yield
    except BaseException:
        for log in sorted(SCRATCH.glob("*.log")):
            print(f"== {log.name}", *log.read_text().splitlines()[-12:], sep="\n")
        raise


def issue(*holder: str) -> str:
    return run(TOOL, "credentials", "issue", "shop.root", *holder)


def issue_to(file: str, *holder: str) -> None:
    Path(file).touch(0o600)
    Path(file).write_text(issue(*holder))


def start(name: str, *command: Word) -> subprocess.Popen[bytes]:
    with (SCRATCH / f"{name}.log").open("a") as log:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 180
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.5)


def answers(*urls: str) -> bool:
    return all(attempt("curl", "--fail", "--max-time", "5", url).returncode == 0 for url in urls)


class Host:
    """A network namespace on the bridge, and a private overlay of this system's root."""

    def __init__(self, name: str) -> None:
        number = next(_numbers)
        self.name = name
        self.address = f"10.77.0.{number}"
        self.namespace = f"host{number}"
        self.root, upper, work = (SCRATCH / self.namespace / part for part in "ruw")
        for directory in [self.root, upper, work]:
            directory.mkdir(parents=True)
        layers = f"lowerdir=/,upperdir={upper},workdir={work}"
        run("mount", "-t", "overlay", "-o", layers, "overlay", self.root)
        for shared in ["/dev", "/proc", "/sys"]:
            run("mount", "--bind", "-o", "ro", shared, self.file(shared))
        for private in ["/run", "/tmp"]:
            run("mount", "-t", "tmpfs", "tmpfs", self.file(private))
        self.write("/etc/resolv.conf", "nameserver 127.0.0.1\n")

        link = self.namespace
        outside = f"netns add {link}\nlink add {link} type veth peer name eth0 netns {link}\n"
        run("ip", "-batch", "-", stdin=f"{outside}link set {link} master hosts up\n")
        inside = f"link set lo up\naddress add {self.address}/24 dev eth0\nlink set eth0 up\n"
        run("ip", "-netns", link, "-batch", "-", stdin=inside)

    def file(self, path: str) -> Path:
        return self.root / path.lstrip("/")

    def write(self, path: str, text: str, mode: int = 0o644) -> None:
        file = self.file(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        # A symbolic link could lead out of the overlay.
        file.unlink(missing_ok=True)
        file.write_text(text)
        file.chmod(mode)

    def resolve(self, name: str, hosts: "list[Host]") -> None:
        self.write("/etc/host.conf", "multi on\n")
        self.write("/etc/hosts", "".join(f"{host.address} {name}\n" for host in hosts))

    def enter(self, user: str = "root", variables: Mapping[str, str] | None = None) -> list[str]:
        """Returns the words that make a command run here, with only these variables."""
        words = ["nsenter", f"--net=/run/netns/{self.namespace}", "chroot", str(self.root)]
        if user != "root":
            words += ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"]
            words += ["--no-new-privs", "--bounding-set=-all"]
        settings = {"PATH": PATH, **(variables or {})}
        return [*words, "env", "-i", *(f"{name}={value}" for name, value in settings.items())]
