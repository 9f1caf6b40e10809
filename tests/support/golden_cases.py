"""Golden files with a section for each case of a test. To rewrite one: UPDATE_GOLDEN=1 scripts/test --deep FILE."""

import os
import re
from collections.abc import Iterator, Mapping, Set
from dataclasses import fields, is_dataclass
from pathlib import Path

from guards.shared.messages.remedies import Remedy

FOLDER = Path(__file__).parents[1] / "guards/golden"
LABELS = {
    "shortage_remedies": "causes",
    "usable_count": "found",
    "lower_expected_remedy": "lowering",
    "expected_count": "wanted",
    "node_name": "node",
    "waiver_name": "name",
    "only_if_node_deleted_early": "only_if_node_goes_at_once",
    "exempting_annotation": "unless_annotated",
    "remedy": "look",
    "covered_claim_names": "covered",
    "node_holds": "last",
    "replica_shortages": "missing",
    "data_node_names": "data_nodes",
    "needs_write_access": "changes",
    "pdb_waivers": "waivers",
    "read_access_rules": "reads",
    "write_access_rules": "changes",
    "testing_caveat": "tested",
    "manual_cleanup_message": "manual",
    "skipped_drain_message": "without_drain",
}
"""The fields that have a shorter name in the golden files."""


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
        yield from _lines({LABELS.get(name, name): getattr(value, name) for name in chosen})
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
