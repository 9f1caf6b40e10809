"""The names of the Argo templates, steps and outputs with which a run is suspended, queued, ended and submitted.

A pod cannot suspend its own Workflow. A step that must wait for an approval or a maintenance window therefore exits
with the `SUSPENSION_OUTPUTS` set. Argo then runs the `waiting` template, and afterwards starts the step again.
"""

# Suspending a run.
APPROVAL_TEMPLATE = "wait-for-approval"  # a Suspend template that lasts until a person resumes the Workflow
WAIT_STEP = "wait"  # keeps monitoring the cluster while a run waits, for example for an approval
WAITING_TEMPLATE = "waiting"  # runs the `wait` step in parallel with the Suspend step for an approval
CONTINUE_STEP = "continue"  # resumes rolling out the control plane or the workers after a suspension

SUSPEND_OUTPUT = "suspend"  # empty for no suspension, `INDEFINITE`, or a duration
REASON_OUTPUT = "reason"
KEY_OUTPUT = "key"
TITLE_OUTPUT = "title"  # the name under which the suspension appears in the Argo UI
SUSPENSION_OUTPUTS = (SUSPEND_OUTPUT, REASON_OUTPUT, KEY_OUTPUT, TITLE_OUTPUT)

INDEFINITE = "indefinite"  # wait until a person resumes the run
RULE_KEY_PREFIX = "rule="  # starts the output `key` of a timed suspension, as in `rule=window`
RELEASED_OUTPUT = "released"
"""The output with which the `wait` step cancels a pending request for approval.

Its value is the ID of the Argo Suspend node that waits for the approval. Setting it ends that node without approving
the rollout.
"""

ASKS_ETCD_OUTPUT = "asksEtcd"
"""Preflight's global output: 1 if the later steps need the Talos credential for a MachineHealthCheck."""

# The semaphore that limits how many clusters roll out at once.
QUEUE_TEMPLATE = "queue"  # the template that acquires it, and the step that calls that template
QUEUE_TEMPLATES = (QUEUE_TEMPLATE, f"{QUEUE_TEMPLATE}-control-plane", f"{QUEUE_TEMPLATE}-workers")
"""All templates that acquire the semaphore. A finished Workflow can also have one for the whole run."""
ENFORCED_OUTPUT = "enforced"  # of preflight: 1 with the gate and 0 in watch mode
SEMAPHORE_CONFIG_MAP = "capi-rollout-semaphore"  # in the runs' namespace
SEMAPHORE_KEY = "maxConcurrentClusters"  # the key of that ConfigMap that holds the limit

# The end of a run.
CONCLUDE_STEP = "conclude"  # revokes all permits and computes the input of the `afterRollout` hooks
NOT_TERMINATED_STEP = "not-terminated"  # the entrypoint's last step
ENDING_TEMPLATE = "ending"  # the template of that step, if there are `afterRollout` hooks
HOOKS_ENDED_STEP = "hooks-not-terminated"  # in that template; fails if the run was shut down during the hooks

# The step with which a user's own Workflow starts a run. Users refer to its outputs, so their names must not change.
SUBMIT_VERB = "submit"  # the subcommand of `python -m guards` that its pod runs
RUN_OUTPUT = "run"
EXIT_CODE_OUTPUT = "exit-code"
FINDINGS_OUTPUT = "findings"
