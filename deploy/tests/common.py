"""Runs programs, and reads the files in deploy/."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

DEPLOY = Path(__file__).resolve().parent.parent
CHART = DEPLOY / "helm"

Word = str | Path


def attempt(*command: Word, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=180)


def run(*command: Word, stdin: str = "") -> str:
    """Returns the output of a command that must succeed."""
    done = attempt(*command, stdin=stdin)
    assert done.returncode == 0, f"{command}:\n{done.stdout}{done.stderr}"
    return done.stdout


def refused(reason: str, *command: Word) -> None:
    """Runs a command that must fail and give this reason."""
    done = attempt(*command)
    output = done.stdout + done.stderr
    assert done.returncode != 0, f"{command} has succeeded:\n{output}"
    assert reason in output, f"{command} does not say {reason!r}:\n{output}"


def passed(what: str) -> None:
    print(f"ok  {what}", flush=True)


def dashboard() -> Any:
    return json.loads((DEPLOY / "grafana.json").read_text())


def variables() -> list[tuple[str, str]]:
    """Returns the dashboard's variables, each named after a label, and the series that have it."""
    found = []
    for variable in dashboard()["templating"]["list"]:
        if variable["type"] == "query":
            match = re.fullmatch(rf"label_values\((.*), {variable['name']}\)", variable["query"])
            assert match, variable
            found.append((variable["name"], match[1]))
    return found


def queries() -> list[tuple[str, str]]:
    """Returns each query of the dashboard's panels, and its legend."""
    return [
        (target["expr"].replace("$__rate_interval", "1m"), target["legendFormat"])
        for panel in dashboard()["panels"]
        for target in panel.get("targets", [])
    ]
