"""The validation of the pools and their Talos patches that `export` does before writing.

It is not part of `Site.load`, because `status`, `brake` and the other commands must work even with invalid patches.

`check_patches` first checks how the patches are written: their size, unquoted values and byte order marks. It then
describes each pool's next machine (`build_successor`), and lets the rules of `guards.judge` check its configuration.
All checks add to one `PatchFindings`, so that the user sees the errors together.

A pool is *exported* if its cluster has an `overlay`. The argument `only` limits the checks to the pool of that name.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import NamedTuple

from guards.judge.findings import RuleLevel, format_for_offline, summarize_unchecked_briefly
from guards.judge.rules import judge
from guards.judge.successor import Capabilities
from guards.judge.talos.rules import rejected_by_talosctl
from guards.talos import talosctl
from workflows.exporter.patch_findings import PatchFindings, PoolPatches, format_messages
from workflows.exporter.patch_text_checks import ExportedPatchReader, check_boms, check_size, check_unquoted_values
from workflows.exporter.successors import build_successor
from workflows.site import Cluster, Pool, Site, SiteError
from workflows.site.patch_source import PatchSource
from workflows.yamls.input_files import InputLimitExceeded, parse
from workflows.yamls.located import SourceLocation
from workflows.yamls.reading import InvalidYaml


class BadPatches(SiteError):
    """Raised if a pool's versions or Talos config patches would break a machine or cause an unintended replacement.

    `export` then writes nothing.
    """

    def __init__(self, problems: Sequence[str]) -> None:
        noun = "error" if len(problems) == 1 else "errors"
        heading = f"Exported pools: {len(problems)} {noun}. Nothing was written."
        super().__init__("\n  ".join([heading, *problems]) + "\nNext: edit them, then capi-rollout export --diff")


class PatchReport(NamedTuple):
    """What `export` tells the user about patches that have no error."""

    warnings: list[str]
    validation_message: str
    """A message on whether talosctl has validated the patches. Empty if there are none."""
    skipped_check_messages: list[str]


def check_patches(site: Site, read_exported: ExportedPatchReader, only: str | None = None) -> PatchReport:
    """Validate the Talos patches of the exported pools, and raise BadPatches if any has an error."""
    pools = list(_exported_pools(site, only))
    patched_pools = [patches for patches in pools if patches.sources]
    findings = PatchFindings()
    for patches in patched_pools:
        check_size(patches, findings)
        check_unquoted_values(patches, findings)
        check_boms(patches, read_exported, findings)
    validation_message = _apply_rules(site, pools, findings)

    if findings.errors:
        raise BadPatches(format_messages(findings.errors))
    return PatchReport(
        warnings=[f"warning: {line}" for line in format_messages(findings.warnings)],
        validation_message=validation_message if patched_pools else "",
        skipped_check_messages=summarize_unchecked_briefly(findings.not_checked),
    )


def _exported_pools(site: Site, only: str | None) -> Iterator[PoolPatches]:
    for cluster in site.clusters:
        if not cluster.overlay:
            continue
        for pool in (cluster.control_plane, *cluster.workers):
            if pool and (only is None or only == pool.name):
                yield PoolPatches(cluster, pool, list(_locate_patches(site, cluster, pool)))


def _locate_patches(site: Site, cluster: Cluster, pool: Pool) -> Iterator[PatchSource]:
    """Yield a pool's patches with their locations. A patch that a Python program has set is named by its index."""
    file_sources = site.patch_sources(cluster, pool)
    if tuple(source.text for source in file_sources) == pool.strategic_patches:
        yield from file_sources
        return

    # A Python program has built or changed the pool, so some patches may have no place in the config file.
    by_text = {source.text: source for source in file_sources}
    for number, text in enumerate(pool.strategic_patches):
        if text in by_text:
            yield by_text[text]
        else:
            yield _parse_program_patch(text, name=f"{pool.name}.strategicPatches[{number}]")


def _parse_program_patch(text: str, name: str) -> PatchSource:
    """Parse a patch that has no file. In messages, `name` takes the place of the path."""
    try:
        documents = tuple(parse(text, name))
    except (InvalidYaml, InputLimitExceeded) as error:
        raise BadPatches([f"{name}:{error.place.line}: the patch cannot be read: {error}"]) from error
    return PatchSource(text, SourceLocation(name, line=1), documents)


def _apply_rules(site: Site, pools: Sequence[PoolPatches], findings: PatchFindings) -> str:
    """Add what the rules of `guards.judge` find in each pool to `findings`.

    Return the message that says whether talosctl has validated the patches. It is empty if talosctl has a finding
    of its own, because the message would then contradict that finding.
    """
    with ExitStack() as stack:
        try:
            session = stack.enter_context(talosctl.talosctl_session())
            validation_message = f"Talos patches validated with talosctl {session.version}" if pools else ""
            capabilities = Capabilities(get_talosctl=lambda: session, may_have_placeholders=True)
        except talosctl.TalosctlUnavailable as reason:
            capabilities = Capabilities(may_have_placeholders=True)
            validation_message = (
                f"Talos patches are not validated: {reason}. The built-in checks miss unknown nested keys and "
                "invalid values (docs/configuration.md)"
            )

        for patches in pools:
            has_talosctl_finding = _judge_pool(site, patches, capabilities, findings)
            if has_talosctl_finding:
                validation_message = ""
    return validation_message


def _judge_pool(site: Site, patches: PoolPatches, capabilities: Capabilities, findings: PatchFindings) -> bool:
    """Add what the rules find in one pool to `findings`. Return whether talosctl itself has reported something."""
    waivers = (*site.preconditions.waive, *patches.cluster.preconditions.waive)
    next_machine = build_successor(site, patches.cluster, patches.pool, patches.sources, capabilities)
    has_talosctl_finding = False
    for rule, finding in judge(next_machine):
        level, text = format_for_offline(rule, finding, waivers)
        if rule.name == rejected_by_talosctl.__name__:
            if capabilities.get_talosctl is None:
                continue  # a missing talosctl is reported once, and not for each pool
            has_talosctl_finding = True

        if level is RuleLevel.NOT_CHECKED:
            findings.not_checked.append(finding)
        else:
            findings.add(patches.pool, finding.yaml_node.place, text, error=level is RuleLevel.ERROR)
    return has_talosctl_finding
