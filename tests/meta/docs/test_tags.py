"""Every tag that a message can print has an entry in docs/rules.md."""

import ast
import re
from collections import Counter

import pytest

from ci.manual.dialect import FORGE, anchors
from ci.reference.tags import registered_tags, rule_reference
from guards.shared.messages import rules
from tests.meta.docs.test_docs import ROOT
from workflows.doctor.catalogue import CHECKS
from workflows.gitops import findings

pytestmark = pytest.mark.thorough

TAG_AFTER_A_CLAUSE = re.compile(r" \[([A-Za-z][A-Za-z0-9-]+)\](?:$|[.)])")


def test_every_tag_and_check_has_exactly_one_anchor():
    page = rule_reference()
    counts = Counter(anchor for _, anchor in anchors(FORGE.parse(page)))
    counts.update(re.findall(r'<a id="(.*?)"', page))
    tags = registered_tags() | {check.name for check in CHECKS}
    assert [tag for tag in tags if counts[tag.lower()] != 1] == []


@pytest.mark.parametrize("registry", [rules.RULES, findings.RULES], ids=["run", "verify"])
def test_new_tag_without_an_entry_fails_the_generation(registry, monkeypatch):
    monkeypatch.setitem(registry, "brand-new", registry["gate"])
    with pytest.raises(ValueError, match="needs an entry for: brand-new"):
        rule_reference()


def test_entry_of_a_removed_tag_fails_the_generation(monkeypatch):
    monkeypatch.delitem(findings.RULES, "waves")
    with pytest.raises(ValueError, match="not registered: waves"):
        rule_reference()


def literal_tags(node):
    match node:
        case (
            ast.keyword("rule", ast.Constant(str(tag)))
            | ast.Assign([ast.Name("RULE")], ast.Constant(str(tag)))
            | ast.Call(ast.Name("make_error" | "make_warning"), [ast.Constant(str(tag)), _, _, _])
        ):
            return [tag]
        case ast.Constant(str(text)):
            return TAG_AFTER_A_CLAUSE.findall(text)
    return []


def test_commands_print_only_registered_tags():
    """mypy proves this for a run's findings. The commands pass their tags as plain strings."""
    printed = set()
    for path in ROOT.glob("workflows/**/*.py"):
        for node in ast.walk(ast.parse(path.read_bytes())):
            printed.update(literal_tags(node))
    assert {"protect", "waves", "back-off"} <= printed
    assert printed - registered_tags() - {""} == set()
