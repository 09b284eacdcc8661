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
# pytest finds the fixtures through the entry point that a wheel declares.
metadata = package.with_name("mosaik_net-0.dist-info")
metadata.mkdir(exist_ok=True)
(metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: mosaik-net\nVersion: 0\n")
(metadata / "entry_points.txt").write_text("[pytest11]\nmosaik = mosaik_net._pytest_plugin\n")
for program in programs:
    (scripts / program.name).unlink(missing_ok=True)
    (scripts / program.name).symlink_to(program)
(scripts / "mosaik").write_text('#!/bin/sh\nexec "$(dirname "$0")/python" -m mosaik_net "$@"\n')
(scripts / "mosaik").chmod(0o755)
