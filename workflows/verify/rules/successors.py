"""Check whether the next machine of each pool would work: whether its Talos patches apply, for example.

The rules are those of `guards.judge`, which a run evaluates too. This module evaluates them for the pools of a
repository, and traces each problem back to the manifest that caused it.

A Sidero Server is a bare-metal host with Talos patches of its own.
Suppose that the control plane and the workers may both be given a Server whose patch applies only to a control-plane
configuration. The workers may never get it, so their finding is only a warning. If the patch works for no pool, it
stays an error. `check_successors` therefore first finds the usable Servers of all pools, and then reports.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress

from guards.judge.rules import RULES, VERSION_STEP_RULES
from guards.judge.successor import Capabilities, InvalidPatchYaml, Successor
from guards.talos import talosctl
from workflows.verify.findings import VerifyFinding
from workflows.verify.rules.successor_findings import Evaluator, find_usable_servers
from workflows.verify.rules.successor_reader import SuccessorReader
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode

TALOSCTL_BUDGET_SECONDS = 120
"""How long talosctl may validate the configurations of one repository, which may have thousands."""


def check_successors(tree: Tree) -> Iterator[VerifyFinding]:
    """Return the findings about each pool's next machine, and about the Talos patches that no pool uses."""
    # The version step rules need the previous version, which a single commit does not show.
    selected_rules = [rule for rule in RULES if rule not in VERSION_STEP_RULES]
    findings: list[VerifyFinding] = []
    with _open_capabilities(tree) as capabilities:
        reader = SuccessorReader(tree, capabilities)
        successors_by_manifest = []
        all_successors: list[Successor] = []
        for applier, manifest in tree.checked_objects:
            successors = list(reader.successors(applier, manifest))
            successors_by_manifest.append((applier, manifest, successors))
            all_successors += successors

        evaluator = Evaluator(reader, find_usable_servers(reader, all_successors))
        for applier, manifest, successors in successors_by_manifest:
            findings += evaluator.evaluate(applier, manifest, successors, selected_rules)

        # Having read every pool, the reader now knows which templates and Servers none of them uses.
        for applier, manifest in tree.checked_objects:
            findings += evaluator.evaluate(applier, manifest, reader.unused_successors(manifest), selected_rules)
    return iter(dict.fromkeys(findings))  # drop duplicates, which arise when pools share a template


@contextmanager
def _open_capabilities(tree: Tree) -> Iterator[Capabilities]:
    """Provide the rules with a YAML parser and, if it is installed, with talosctl."""

    def parse_patch(text: YamlNode) -> list[YamlNode]:
        parsed, parse_error = tree.document_cache.try_parse_inline(text)
        if parse_error:
            raise InvalidPatchYaml(parse_error.message, parse_error.place)
        return parsed

    with ExitStack() as stack:
        get_talosctl = None
        with suppress(talosctl.TalosctlUnavailable):
            session = stack.enter_context(talosctl.talosctl_session())
            get_talosctl = _with_deadline(session)
        yield Capabilities(
            parse_patch, get_talosctl=get_talosctl, may_have_placeholders=True, cache=tree.talosctl_cache
        )


def _with_deadline(session: talosctl.Talosctl) -> Callable[[], talosctl.Talosctl]:
    """Return a function that provides talosctl, and raises TalosctlUnavailable once the time budget is spent."""
    deadline = time.monotonic() + TALOSCTL_BUDGET_SECONDS

    def get_talosctl() -> talosctl.Talosctl:
        if time.monotonic() > deadline:
            raise talosctl.TalosctlUnavailable(
                f"talosctl has had its {TALOSCTL_BUDGET_SECONDS} seconds; verify a smaller folder"
            )
        return session

    return get_talosctl
