"""Golden files with a section for each case of a test. To rewrite one: UPDATE_GOLDEN=1 python -m pytest FILE."""

import os
import re
from collections.abc import Iterator, Mapping, Set
from dataclasses import fields, is_dataclass
from pathlib import Path

from guards.shared.remedies import Remedy

FOLDER = Path(__file__).parents[1] / "guards/golden"


def assert_golden(file: str, case: str, value: object) -> None:
    path = FOLDER / f"{file}.txt"
    _, *parts = re.split(r"^## (.*)\n", path.read_text() if path.exists() else "", flags=re.MULTILINE)
    sections = dict(zip(parts[::2], map(str.strip, parts[1::2]), strict=True))
    text = "\n".join(_lines(value)).strip()
    if os.environ.get("UPDATE_GOLDEN") == "1":
        sections[case] = text
        path.write_text("\n".join(f"## {name}\n{section}\n" for name, section in sections.items()))
    assert text, f"{case} has no output"
    assert text == sections.get(case)


def _lines(value: object) -> Iterator[str]:
    if isinstance(value, Remedy):
        steps = (f"{step.text}: `{step.command}`" if step.command else step.text for step in value.steps)
        yield f"[loses {value.loss.value}] {'; then '.join(steps)}"
    elif is_dataclass(value):
        chosen = [field.name for field in fields(value) if getattr(value, field.name) != field.default]
        yield from _lines({name: getattr(value, name) for name in chosen})
    elif isinstance(value, Mapping):
        for key, member in value.items():
            lines = list(_lines(member))
            if len(lines) > 1:
                yield from (f"{key}:", *(f"  {line}" for line in lines))
            else:
                yield f"{key}: {''.join(lines)}".rstrip()
    elif isinstance(value, Set):
        yield " ".join(sorted(value))
    elif isinstance(value, list | tuple | Iterator):
        for member in value:
            yield from _lines(member)
    else:
        yield str(value)
