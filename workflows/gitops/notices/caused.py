"""Find what the rules report after a range and did not report before it.

An edit can break an object that it does not touch, for example by removing a Secret that the object needs. So the rules
are evaluated at both commits, and their findings are compared without line numbers.
"""

import re
from collections.abc import Iterator, Mapping
from copy import copy
from dataclasses import replace
from typing import NamedTuple

from guards.shared.groups import group_pairs
from workflows.gitops.findings import Severity, VerifyFinding
from workflows.gitops.notices import rolling
from workflows.gitops.rules import config_file, spelling
from workflows.gitops.rules.rule_sets import FILE_RULES, Rule
from workflows.gitops.tree import Tree

FindingsByRule = Mapping[Rule, list[VerifyFinding]]

_MACHINE_RULES = (*rolling.ROLLOUT_RULES, spelling.check_spelling, config_file.check_cluster_names)
"""The rules whose new warnings are reported. For all other rules, only new errors are."""


class FindingFingerprint(NamedTuple):
    """What is equal for the same finding in two commits, even if its line has moved."""

    rule: str
    object: str
    message: str


def find_new_findings(findings_by_rule: FindingsByRule, after: Tree, before: Tree) -> Iterator[VerifyFinding]:
    """Yield each new error, whatever object it is on, and each new warning about machines."""
    before = scratch_copy(before)
    before.talosctl_cache = after.talosctl_cache
    current_files = {*after.paths, *after.used_files}

    for rule, all_findings in findings_by_rule.items():
        findings = [finding for finding in all_findings if finding.severity is Severity.ERROR or rule in _MACHINE_RULES]
        if not findings:
            continue

        old_findings = group_pairs((fingerprint(old), old) for old in apply_rule(rule, before))
        for finding in findings:
            candidates = old_findings.get(fingerprint(finding), ())
            if not any(_is_same_finding(finding, old, current_files) for old in candidates):
                yield finding


def apply_rule(rule: Rule, deployed: Tree) -> list[VerifyFinding]:
    """Return a rule's findings about what is deployed. A rule about files sees the whole repository."""
    return list(rule(replace(deployed, checked_appliers=deployed.appliers) if rule in FILE_RULES else deployed))


def fingerprint(finding: VerifyFinding) -> FindingFingerprint:
    return FindingFingerprint(finding.rule, finding.subject, re.sub(r":\d+\b", "", finding.description))


def scratch_copy(tree: Tree) -> Tree:
    """Return a copy on which rules can run without adding to the original's `skipped_check_findings`."""
    scratch = copy(tree)
    scratch.skipped_check_findings = []
    return scratch


def _is_same_finding(finding: VerifyFinding, old: VerifyFinding, current_files: set[str]) -> bool:
    """Return whether two findings with equal fingerprints are the same. A warning that has become an error is new."""
    if finding.severity is Severity.ERROR and old.severity is not Severity.ERROR:
        return False
    # Two folders can have objects of the same name, so the file counts, unless the old one was renamed.
    return old.place.path == finding.place.path or old.place.path not in current_files
