"""Render docs/rules.md, with an entry for each registered tag and each check of `doctor`."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from string import Template
from typing import Any

import yaml

from ci.reference.commands import anchor, table
from guards.shared.messages import rules
from workflows.doctor.catalogue import CHECKS
from workflows.gitops import findings

HERE = Path(__file__).parent


@dataclass(frozen=True, slots=True)
class Entry:
    means: str
    do: str


def registered_tags() -> set[str]:
    """Return the tags of runs, of `verify` and of `plan`."""
    return {*rules.RULES, *findings.RULES}


def rule_reference() -> str:
    """Return the page. Raise ValueError if a tag has no entry, or an entry has no tag."""
    entries = {tag: Entry(**fields) for tag, fields in _read_entries("tags.yaml", registered_tags()).items()}
    file_tags = registered_tags() - rules.RULES.keys()
    sections: dict[str, tuple[str, Iterable[str]]] = {
        "gate": ("Gate rules", rules.GATE_RULES),
        "preconditions": ("Preconditions", rules.PRECONDITION_RULES),
        "budget": ("Budget rules", rules.BUDGET_RULES),
        "preflight": ("Preflight rules", rules.REFUSAL_RULES),
        "remarks": ("Informational messages", rules.INFO_RULES),
        "files": ("Rules of verify", file_tags),
    }
    parts = {placeholder: _headed_entries(tags, entries) for placeholder, (_, tags) in sections.items()}
    page = Template((HERE / "rules.md.in").read_text(encoding="utf-8"))
    return page.substitute(
        parts, index=_index(sections.values()), remediation=_remediation_table(entries), doctor=_doctor_table()
    )


def _read_entries(file: str, tags: set[str]) -> dict[str, Any]:
    entries: dict[str, Any] = yaml.safe_load((HERE / file).read_text(encoding="utf-8"))
    if missing := tags - entries.keys():
        raise ValueError(f"ci/reference/{file} needs an entry for: {', '.join(sorted(missing))}")
    if unused := entries.keys() - tags:
        raise ValueError(f"ci/reference/{file} explains what is not registered: {', '.join(sorted(unused))}")
    return entries


def _link(title: str) -> str:
    return f"[{title}](#{anchor(title)})"


def _index(sections: Iterable[tuple[str, Iterable[str]]]) -> str:
    rows = [(_link(title), ", ".join(map(_link, sorted(tags)))) for title, tags in sections]
    rows.append((_link("Blocked remediation"), "Tags that start with `R-` or `Q-`"))
    rows.append((_link("Checks of doctor"), "The names in the output of `doctor` and `install`"))
    return table(("Section", "Tags"), rows)


def _headed_entries(tags: Iterable[str], entries: Mapping[str, Entry]) -> str:
    return "\n\n".join(f"### [{tag}]\n\n{entries[tag].means}\n\n{entries[tag].do}" for tag in sorted(tags))


def _anchored(tag: str) -> str:
    return f'<a id="{anchor(tag)}"></a>`{tag}`'


def _remediation_table(entries: Mapping[str, Entry]) -> str:
    tags = [*sorted(rules.REMEDIATION_RULES), *sorted(rules.QUORUM_RULES)]
    rows = [(_anchored(tag), entries[tag].means, entries[tag].do) for tag in tags]
    return table(("Tag", "Meaning", "What to do"), rows)


def _doctor_table() -> str:
    requirements = _read_entries("doctor.yaml", {check.name for check in CHECKS})
    rows = []
    for check in CHECKS:
        has_heading = check.name in registered_tags()  # an anchor must be unique
        name = f"`{check.name}`" if has_heading else _anchored(check.name)
        rows.append((name, requirements[check.name]))
    return table(("Check", "Requirement"), rows)
