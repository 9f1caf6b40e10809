"""The Argo template of a `rollout()` step in a user's own Workflow.

The step submits a run for a cluster and waits for its result. Its pod runs `guards.runner.submitter.run_submit`.
"""

import json

from hera.workflows import Parameter

from guards.exits import Exit
from guards.parameters import USER_PARAMETER_SPECS
from guards.shared.argo.step_names import EXIT_CODE_OUTPUT, FINDINGS_OUTPUT, RUN_OUTPUT, SUBMIT_VERB
from guards.shared.naming import SUBMITTER_ACCOUNT
from workflows.manifests.argo import steps
from workflows.manifests.argo.expressions import constant_inputs
from workflows.manifests.argo.isolated import Script, isolate_hera_context
from workflows.site import Cluster, Site

_TEMPLATE_NAME = "capi-rollout"
CLUSTER_PARAMETERS = ("clusterName", "clusterNamespace")
"""The run parameters that follow from the step's input `cluster`."""


def why_ahead_of_step(site: Site, cluster: Cluster) -> str:
    """Return why a change could roll out before the step begins, with the fix. Return "" if the cluster waits."""
    subject = f"cluster {cluster.namespace}/{cluster.name}"
    fix = "set trigger: false on the cluster, then capi-rollout install"
    if not site.enforces(cluster):
        return (
            f"{subject} is in watch mode, so a change rolls out ahead of this step. Next: remove enforce: false, {fix}"
        )
    watches_control_plane = site.adapter_of(cluster) and (site.events.enabled or site.backstop_starts_runs)
    if cluster.trigger and (watches_control_plane or site.backstop_mode == "all"):
        return f"{subject} has a trigger, so a change starts a run ahead of this step. Next: {fix}"
    return ""


@isolate_hera_context
def build_submit_template(site: Site) -> Script:
    """Return the template that all rollout steps of a Workflow share."""
    # `cluster` may be an Argo expression. `clusters` lists the Clusters that it may name.
    inputs = [Parameter(name="cluster"), Parameter(name="clusters")]
    for spec in USER_PARAMETER_SPECS:
        if spec.name not in CLUSTER_PARAMETERS:
            inputs.append(Parameter(name=spec.name, default=""))
    unordered = [f"{each.namespace}/{each.name}" for each in site.clusters if why_ahead_of_step(site, each)]
    own_inputs = {"node": "{{node.name}}", "unorderedClusters": ",".join(unordered)}
    inputs += constant_inputs(steps.FIXED_STEP_INPUTS | own_inputs)

    outputs = [
        steps.file_output(RUN_OUTPUT, default=""),
        steps.file_output(EXIT_CODE_OUTPUT, default=str(int(Exit.BUG))),
        steps.file_output(FINDINGS_OUTPUT, default="[]"),
    ]

    # The user's Workflow does not have the pod settings of a run, so they are set on the template.
    pod = steps.shared_pod_settings(site)
    pull_secrets = [{"name": name} for name in pod["image_pull_secrets"] or ()]
    return steps.build_guards_script(
        site,
        SUBMIT_VERB,
        inputs,
        name=_TEMPLATE_NAME,
        title=None,  # the Argo UI shows the name of the user's step
        outputs=outputs,
        retry_strategy=steps.STEP_RETRY_STRATEGY,
        service_account_name=SUBMITTER_ACCOUNT,
        automount_service_account_token=True,
        pod_security_context=pod["security_context"],
        node_selector=pod["node_selector"],
        tolerations=pod["tolerations"],
        priority_class_name=pod["pod_priority_class_name"],
        pod_spec_patch=json.dumps({"imagePullSecrets": pull_secrets}) if pull_secrets else None,
    )
