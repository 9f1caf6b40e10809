"""Operations on lists of findings: collect or add remedies, and shrink a list so that it can be stored."""

import dataclasses
import json
from collections.abc import Iterable
from dataclasses import replace

from guards.core.verdict import Finding
from guards.shared.remedies import Remedy, sort_by_risk
from guards.shared.text import truncate_bytes

# The limits that apply to findings that are too large to store.
_MAX_TEXT_BYTES = 400
_MAX_FINDINGS = 20
_LEADING_FINDINGS = 3  # these are kept in preference to any remedy


def collect_remedies(findings: Iterable[Finding]) -> tuple[Remedy, ...]:
    """Return the remedies of all the findings, the least destructive first."""
    return sort_by_risk(remedy for finding in findings for remedy in finding.remedies)


def prepend_remedies(remedies: Iterable[Remedy], findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return the findings with `remedies` put before those of the first finding. `findings` must not be empty."""
    first, *rest = findings
    distinct_remedies = tuple(dict.fromkeys((*remedies, *first.remedies)))
    return replace(first, remedies=distinct_remedies), *rest


def shrink_findings(findings: Iterable[Finding], limit: int) -> tuple[Finding, ...]:
    """Return the findings, reduced until their JSON takes at most `limit` bytes.

    Long causes are shortened first. Then findings without remedies are left out, then the most destructive remedies.
    """
    kept = list(findings)
    if _json_size(kept) > limit:
        kept = [_shorten(finding) for finding in kept[:_MAX_FINDINGS]]

    while kept and _json_size(kept) > limit:
        dispensable = [finding for finding in kept[_LEADING_FINDINGS:] if not finding.remedies]
        remedies = collect_remedies(kept)
        if dispensable:
            kept.remove(dispensable[-1])
        elif remedies:
            most_destructive = remedies[-1]
            kept = [_without_remedy(finding, most_destructive) for finding in kept]
        else:
            kept.remove(kept[-1])
    return tuple(kept)


def _shorten(finding: Finding) -> Finding:
    return replace(
        finding,
        text=truncate_bytes(finding.text, _MAX_TEXT_BYTES),
        gist=truncate_bytes(finding.gist, _MAX_TEXT_BYTES),
        summary=truncate_bytes(finding.summary, _MAX_TEXT_BYTES),
    )


def _json_size(findings: list[Finding]) -> int:
    return len(json.dumps([dataclasses.asdict(finding) for finding in findings]))


def _without_remedy(finding: Finding, dropped: Remedy) -> Finding:
    return replace(finding, remedies=tuple(remedy for remedy in finding.remedies if remedy != dropped))
