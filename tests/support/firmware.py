"""The firmware Workflow of docs/python.md, built from the page as a reader would."""

import re
import runpy
from contextlib import chdir, redirect_stdout
from io import StringIO
from pathlib import Path
from typing import Any

import yaml

PAGE = Path(__file__).parents[2] / "docs/python.md"


def firmware_workflow(folder: Path, cluster: str = "homelab") -> dict[str, Any]:
    """Run the page's script and its Workflow beside the folder's rollout.yaml, and return what they print."""
    blocks = re.findall(r"```python\n(.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL)
    marks = ("def before_firmware_update", "as firmware:")
    program = folder / "firmware.py"
    source = "\n".join(block for block in blocks if any(mark in block for mark in marks))
    program.write_text(source.replace('"homelab"', f'"{cluster}"'))
    with chdir(folder), redirect_stdout(StringIO()) as printed:
        runpy.run_path(str(program))
    return yaml.safe_load(printed.getvalue())
