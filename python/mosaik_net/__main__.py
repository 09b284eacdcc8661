"""The command-line tool `mosaik`, which is part of the native module."""

import signal
import sys

from . import _native


def main() -> None:
    # The tool handles signals itself, and Python's handler would add a traceback.
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    sys.exit(_native.run_tool(["mosaik", *sys.argv[1:]]))


if __name__ == "__main__":
    main()
