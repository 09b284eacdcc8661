"""The tutorial, the example, and the generated source."""

import re
import runpy
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import mosaik_net as mosaik
from support import ROOT, World


def blocks(page: str) -> list[tuple[str, str]]:
    return re.findall(r"^```(\w+)\n(.*?)^```", (ROOT / page).read_text("utf-8"), re.M | re.S)


def test_the_tutorial_works(world: World) -> None:
    """Saves each script, and runs each command. In the expected output, `...` matches anything."""
    checked = 0
    for language, text in blocks("docs/python-tutorial.md"):
        if language == "python":
            Path(text.split()[1]).write_text(text, "utf-8")
        for step in text.split("$ ")[1:] if language == "console" else ():
            command, *expected = step.splitlines()
            process = world.start(*shlex.split(command.removesuffix("&")))
            if not command.endswith("&"):
                pattern = re.escape("\n".join(expected)).replace(re.escape("..."), ".*")
                assert re.fullmatch(pattern, "\n".join(process.finish()), re.S), command
                checked += 1
    assert checked >= 5


def test_the_code_of_the_readme_and_the_guide_passes_mypy(world: World) -> None:
    for page in ("README.md", "docs/python.md"):
        code = "\n".join(text for language, text in blocks(page) if language == "python")
        assert code
        Path(Path(page).stem + "_page.py").write_text(code, "utf-8")
    checked = subprocess.run(
        [sys.executable, "-m", "mypy", "--strict", "."], capture_output=True, text=True
    )
    assert checked.returncode == 0, checked.stdout


def test_the_example_mixes_both_languages(world: World) -> None:
    model = world.start(sys.executable, str(ROOT / "examples/fraud-check/model.py"))
    assert world.start("checkout").finish()[-1] == "98000 cents: risk 0.99"
    assert model.finish() == ["declined a payment with risk 0.99", "revenue: 3250 cents"]


def test_a_trace_leads_from_the_publisher_to_the_worker(world: World) -> None:
    checkout, billing = world.start(sys.executable, str(ROOT / "examples/traceparent.py")).finish()
    assert billing == checkout.replace("checkout", "billing")
    assert int(billing.split()[-1], 16) != 0


def test_the_page_on_testing_works(world: World) -> None:
    code = [text for language, text in blocks("docs/testing.md") if language == "python"]
    Path("test_page.py").write_text("\n".join(code), "utf-8")
    assert "1 passed" in world.start(sys.executable, "-m", "pytest", "test_page.py").finish()[-1]


def test_the_tool_keeps_its_exit_codes_and_signals(world: World) -> None:
    assert mosaik.__version__ in world.tool("--version").finish()[0]
    world.tool("no-such-command").finish(2)
    server = world.server()
    world.node(role="client").map("m")
    server.send_signal(signal.SIGINT)
    server.finish()


def test_the_blocking_handles_match_their_source() -> None:
    for path, text in runpy.run_path(str(ROOT / "python/unasync.py"))["generated"]().items():
        assert path.read_text("utf-8") == text, "run python/unasync.py"
