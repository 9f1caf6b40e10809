"""The `conclude` step, which prepares the `afterRollout` hooks.

It derives the run's result from the Workflow's status and revokes the permits, because an earlier step may have been
killed before it could.
"""

from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.hooks import read_hook_runs
from guards.kube.argo.nodes import nodes_by_id
from guards.kube.argo.rounds import pools_with_rounds
from guards.kube.argo.run_result import wait_for_run_result
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.parameters import Parameters
from guards.runner.revocation import revoke_all
from guards.shared.argo.hooks import CALL_PARAMETER, Phase, encode_hook_inputs, select_hook_names
from guards.shared.storage import storage_step_inputs
from guards.steps.environment import Environment


def run_conclude(environment: Environment, parameters: Parameters) -> Result:
    """Revoke all permits, and output the arguments for the `afterRollout` hooks.

    A pool's hooks are left out if this run started no machine replacement in that pool. No hook runs twice.
    """
    cluster = environment.cluster
    clock = environment.clock
    result = wait_for_run_result(cluster, clock, parameters)
    problems = []
    if parameters.enforce:
        problems.append(revoke_all(cluster, clock, parameters, result))

    workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    hook_names = _select_due_hooks(workflow, parameters)
    hook_inputs = {
        "cluster": parameters.cluster_name,
        "namespace": parameters.cluster_namespace,
        "run": parameters.workflow_name,
        "outcome": _outcome_for_hooks(result, workflow),
    }
    inputs_by_hook = dict.fromkeys(hook_names, hook_inputs)
    call = encode_hook_inputs(inputs_by_hook, storage_step_inputs(parameters.storage, {}))
    environment.journal.write_outputs({CALL_PARAMETER: call})

    hook_list = ", ".join(hook_names) or "none"
    return Result(Exit.DONE, f"{Phase.AFTER_ROLLOUT} hooks: {hook_list}").noting(*problems)


def _select_due_hooks(workflow: Object, parameters: Parameters) -> tuple[str, ...]:
    """Return the names of the `afterRollout` hooks that are still to be called."""
    nodes = nodes_by_id(workflow)
    hook_runs = read_hook_runs(nodes, parameters.workflow_name)
    hooks_have_run = any(hook.phase is Phase.AFTER_ROLLOUT for hook in hook_runs)
    pools = pools_with_rounds(nodes)
    if hooks_have_run or not pools:
        return ()
    return select_hook_names(parameters.hooks, Phase.AFTER_ROLLOUT, pools)


def _outcome_for_hooks(result: Result, workflow: Object) -> str:
    if result.decision is Decision.SUPERSEDED:
        return "superseded"
    if result.is_stop or get_str(workflow, "spec", "shutdown"):
        return "stopped"
    return "failed" if result.exit else "succeeded"
