"""Find what `verify` reports after a range and did not report before it."""

import re
from collections.abc import Iterator
from copy import copy

from workflows.plan import rolling
from workflows.verify.findings import Finding, Level
from workflows.verify.judge import OF_FILES, OF_WHAT_IS_APPLIED
from workflows.verify.objects import grouped
from workflows.verify.rules import groups, uncovered
from workflows.verify.tree import Tree

ABOUT_MACHINES = (*rolling.RULES, groups.misspelt, uncovered.misnamed)
"""The rules of which new warnings count too."""


def caused(after: Tree, before: Tree) -> Iterator[Finding]:
    """Yield each new error, whatever object it is on, and each new warning about machines."""
    after, before = copy(after), copy(before)
    after.not_checked, before.not_checked = [], []  # a plan lists only what was not checked for its rollouts
    before.verdicts = after.verdicts
    files = {*after.paths, *after.used}
    for rule in (*OF_WHAT_IS_APPLIED, *OF_FILES):
        findings = [found for found in rule(after) if found.level is Level.ERROR or rule in ABOUT_MACHINES]
        earlier = grouped((what_it_says(old), old) for old in rule(before)) if findings else {}
        for found in findings:
            if not any(_is_same(found, old, files) for old in earlier.get(what_it_says(found), ())):
                yield found


def _is_same(found: Finding, old: Finding, files: set[str]) -> bool:
    """Two folders can have objects of the same name, so the file counts, unless the old one was renamed."""
    has_worsened = found.level is Level.ERROR and old.level is not Level.ERROR
    return not has_worsened and (old.place.path == found.place.path or old.place.path not in files)


def what_it_says(found: Finding) -> tuple[str, str, str]:
    """Return what is equal for the same finding in two commits, even if its line has moved."""
    return found.rule, found.object, re.sub(r":\d+\b", "", found.text)
