"""Installs the package into this environment from Cargo's own build, for `cargo xtask`.

The arguments are the native module, and then programs to put beside the tool.
"""

import shutil
import sys
import sysconfig
from pathlib import Path

module, *programs = map(Path, sys.argv[1:])
package = Path(sysconfig.get_path("platlib"), "mosaik_net")
scripts = Path(sysconfig.get_path("scripts"))

if package.exists():
    shutil.rmtree(package)
shutil.copytree(
    Path(__file__).with_name("mosaik_net"), package, ignore=shutil.ignore_patterns("*.so")
)
(package / "_native.abi3.so").symlink_to(module)
for program in programs:
    (scripts / program.name).unlink(missing_ok=True)
    (scripts / program.name).symlink_to(program)
(scripts / "mosaik").write_text('#!/bin/sh\nexec "$(dirname "$0")/python" -m mosaik_net "$@"\n')
(scripts / "mosaik").chmod(0o755)
