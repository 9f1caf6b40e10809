"""The rules for the Talos configuration.

Each check examines a `RenderedConfig`: the result of applying the patches of the pool, and then those
of Sidero's ServerClass and Server. Most checks are repeated for each Server that the pool's next machine may get.

The built-in checks need no other program, and name the faulty value. talosctl knows every key, so it is asked about the
patches in which those checks find no error.
"""

from collections.abc import Iterator

from guards.judge.findings import Rule, RuleFinding, RuleLevel
from guards.judge.successor import Successor
from guards.judge.talos import checks, conflicts, files, installer, readers
from guards.judge.talos.rendering import RenderedConfig
from guards.judge.talos.reporting import SIDERO_TEMPLATE, RenderingCheck, for_each_server
from guards.judge.talos.validation import validate_with_talosctl

_BUILT_IN_CHECKS: tuple[RenderingCheck, ...] = (
    checks.unusable_spec,
    checks.malformed_patch,
    checks.wrong_machine_type,
    conflicts.json6902_on_several_documents,
    conflicts.conflicting_documents,
    conflicts.etcd_document_too_early,
    conflicts.hostname_beside_auto,
    installer.kernel_arguments,
    files.unwritable_file,
    installer.retired_installer,
    readers.too_new_for_the_provider,
    readers.too_new_for_the_installer,
)


def rejected_by_talosctl(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report what talosctl rejects, except in the patches of an object in which a built-in check finds an error."""
    built_in_errors = list(_built_in_errors(successor, rendering))  # their own rules report them
    rejections = [] if built_in_errors else list(validate_with_talosctl(successor, rendering))
    yield from rejections

    # The user may have waived the fault of a Server or ServerClass. Validate the patches that precede that object's
    # separately, so that the waived fault does not hide another one in them.
    earlier = _before_first_faulty_object(successor, rendering, built_in_errors + rejections)
    if earlier is not None:
        yield from rejected_by_talosctl(successor, earlier)


def _before_first_faulty_object(
    successor: Successor, rendering: RenderedConfig, findings: list[RuleFinding]
) -> RenderedConfig | None:
    """Return the configuration before the patches of the first ServerClass or Server with a finding, or None."""
    if any(finding.config_object is successor.talos_config for finding in findings):
        return None  # no patch precedes those of the pool
    for index, patch in enumerate(rendering.patches):
        if any(finding.config_object is patch.config_object for finding in findings):
            return rendering.before_patch(index)
    return None


def _built_in_errors(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    for check in _BUILT_IN_CHECKS:
        for finding in check(successor, rendering):
            if finding.level is RuleLevel.ERROR:
                yield finding


def unseen_sidero_patches(successor: Successor) -> Iterator[RuleFinding]:
    """Report as not checked the patches of Sidero's ServerClass and Servers, if those objects were not read."""
    config = successor.talos_config
    template = successor.infrastructure
    if config is None or successor.infrastructure_kind != SIDERO_TEMPLATE:
        return

    is_pinned = False
    if template is not None:
        is_pinned = template.spec.at("serverRef") is not None
        if not is_pinned and template.spec.at("serverClassRef") is None:
            return  # the template selects no Server

    missing = []
    if successor.server_class is None and not is_pinned:  # a pinned Server needs no ServerClass
        missing.append("ServerClass")
    if successor.candidate_servers is None:
        missing.append("Servers")
    if missing:
        text = f"the Talos patches of Sidero's {' and '.join(missing)}; a run reads them if preconditions.hosts is on"
        yield RuleFinding(RuleLevel.NOT_CHECKED, config, config.spec, text, unchecked_summary="Sidero's patches")


_PER_SERVER = [for_each_server(check) for check in (*_BUILT_IN_CHECKS, rejected_by_talosctl)]
_PER_POOL = [installer.no_install_disk, unseen_sidero_patches]
RULES = tuple(
    Rule(find, precondition_id="talos-config", verify_id="talos-patch") for find in (*_PER_SERVER, *_PER_POOL)
)
