"""The recipe of docs/renovate.md."""

import json
import re
from pathlib import Path
from typing import Any

PAGE = (Path(__file__).parents[2] / "docs/renovate.md").read_text(encoding="utf-8")


def block(language: str) -> str:
    (text,) = re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)
    return text


RECIPE: dict[str, Any] = json.loads(block("json"))
ALLOWED_COMMANDS = block("sh").split("'")[1]
