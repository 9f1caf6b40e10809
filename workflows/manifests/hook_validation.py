"""Reject a hook that is certain to fail, so that it cannot fail in mid-rollout.

Each check raises `UserCodeError` with a cause and advice. The input `prepared` passes the result of a `beforeMachine`
hook to an `afterMachine` hook, so it is set only if both exist.
"""

from collections.abc import Collection

from guards.shared.hooks import DRY_RUN_INPUT, Phase
from workflows.manifests.hook_pod import find_service_accounts
from workflows.manifests.hook_values import format_phases_with_value, is_always_empty
from workflows.manifests.metadata import Manifest
from workflows.manifests.user_code_error import UserCodeError
from workflows.site import Site
from workflows.site.hook_code import find_hook_phases
from workflows.site.hooks import RESERVED_ACCOUNTS, Hook
from workflows.site.prepared_input import pools_lacking_prepared_input

_POD_KINDS = ("script", "container", "containerSet", "resource", "data")


def require_supplied(site: Site, phase: Phase, hook: Hook, required: Collection[str]) -> None:
    """Raise `UserCodeError` if a hook requires an input that is never set in its phase or for its pools.

    Without this check at export time, the hook would fail only after a machine had been removed.
    """
    for name in required:
        if is_always_empty(name, phase) and not _may_expect_empty_value(site, phase, hook, name):
            alternative = f"remove {name} from `inputs`" if hook.template_ref else f"give {name} a default"
            raise UserCodeError(
                f"it requires {name}, which is always empty in {phase}",
                f"move the hook to {format_phases_with_value(name)}, or {alternative}",
            )

    if "prepared" in required:
        _require_prepared_supplier(site, hook)


def _may_expect_empty_value(site: Site, phase: Phase, hook: Hook, name: str) -> bool:
    """Return whether beforeMachine sets this value, and the hook is also listed in another phase.

    Such a hook may require `machine` and still cope with an empty value in afterRollout, so `export` only warns.
    """
    if is_always_empty(name, Phase.BEFORE_MACHINE):
        return False
    return any(other_phase != phase for other_phase in find_hook_phases(site, hook))


def _require_prepared_supplier(site: Site, hook: Hook) -> None:
    """Raise `UserCodeError` for the first pool in which no beforeMachine hook supplies the value `prepared`."""
    for pool, before_hooks in pools_lacking_prepared_input(site, hook.name):
        if before_hooks:
            problem = f"several beforeMachine hooks ({', '.join(before_hooks)}) and none of this name"
        else:
            problem = "no beforeMachine hook"
        raise UserCodeError(
            f"it requires prepared, but {pool} has {problem}",
            f"add or rename a beforeMachine hook so that this pool has one named {hook.name}, "
            "or list both hooks only under the pools that need them",
        )


def require_consistent_dry_run(hook: Hook, is_required_by_name: dict[str, bool]) -> None:
    """Raise `UserCodeError` if the hook's parameter `dry_run` does not fit its config key `drill`."""
    if hook.drill and DRY_RUN_INPUT not in is_required_by_name:
        cause = f"it has `drill: true` but no parameter {DRY_RUN_INPUT}, so a drill would do its real work"
        advice = f"add the parameter {DRY_RUN_INPUT} and change nothing unless it is empty, or remove the key"
        raise UserCodeError(cause, advice)
    if is_required_by_name.get(DRY_RUN_INPUT) and DRY_RUN_INPUT not in (*hook.values, *hook.with_):
        raise UserCodeError(f"it requires {DRY_RUN_INPUT}, which only a hook with `drill: true` gets", "set that key")


def require_pod(template: Manifest) -> None:
    if template.keys() & {"steps", "dag"}:
        raise UserCodeError(
            "it is a Steps or DAG template, whose sub-templates cannot be included",
            "list its steps as separate hooks, or install it as a WorkflowTemplate and use templateRef",
        )
    if not template.keys() & set(_POD_KINDS):
        raise UserCodeError(
            "it runs no pod of its own, so the hook's ServiceAccount and timeout cannot apply",
            "use a Script, Container, ContainerSet, Resource or Data template",
        )


def require_account(hook: Hook, template: Manifest) -> None:
    """Raise `UserCodeError` if a hook's template and the config file name different ServiceAccounts.

    The exported RBAC and the `doctor` command consider only the ServiceAccount in the config file.
    """
    for account in find_service_accounts(template):
        if account in RESERVED_ACCOUNTS:
            advice = "create a ServiceAccount for the hook, and set it as the hook's serviceAccountName"
            raise UserCodeError(f"it names the ServiceAccount {account}, which belongs to the orchestrator", advice)
        if account != hook.account:
            advice = f"set the hook's serviceAccountName to {account}, or remove it from the template"
            raise UserCodeError(f"it names the ServiceAccount {account}, but the hook has {hook.account}", advice)
