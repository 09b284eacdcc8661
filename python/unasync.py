"""Generates `mosaik_net/blocking` from `mosaik_net/_aio`. Run it after changing a handle.

The result is committed, so that type checkers and editors see ordinary source.
"""

import re
from pathlib import Path

PACKAGE = Path(__file__).parent / "mosaik_net"
HANDWRITTEN = ("__init__.py", "_waiting.py")
REPLACEMENTS = {
    r"\b(async|await) ": "",
    r"__a(enter|exit|iter|next)__": r"__\1__",
    r"Async(Iterator|Iteration)": r"\1",
}


def unasync(source: str) -> str:
    for pattern, replacement in REPLACEMENTS.items():
        source = re.sub(pattern, replacement, source)
    return source


def generated() -> dict[Path, str]:
    header = "# Generated from `_aio/{}` by `python/unasync.py`. Do not edit.\n# fmt: off\n"
    return {
        PACKAGE / "blocking" / file.name: header.format(file.name)
        + unasync(file.read_text("utf-8"))
        for file in (PACKAGE / "_aio").glob("*.py")
        if file.name not in HANDWRITTEN
    }


if __name__ == "__main__":
    for path, text in generated().items():
        path.write_text(text, "utf-8")
