"""Roll out a commit to staging, run a smoke test, and roll it out to production. A bad commit undoes itself.

If staging's first new machine never becomes Ready, the Workflow reverts the commit, rolls staging back, and fails.
It does not revert a minor upgrade, a revert, or one of several new commits.
docs/python.md#a-commit-that-undoes-itself has the setup.

    python staged_upgrade.py | kubectl apply -f -
    argo submit -n argo --from workflowtemplate/staged-upgrade -p url=https://... \\
        -p commit=$(git rev-parse HEAD) -p previous=THE_COMMIT_THAT_THE_CLUSTERS_RUN
"""

from hera.workflows import DAG, Env, Parameter, Resource, Script, SecretEnv, Task, WorkflowTemplate, models, script

from workflows import Site, pod_settings, rollout

site = Site.load("rollout.yaml")
COMMIT = "{{workflow.parameters.commit}}"

# Without this wait, a run could start before the sync, find nothing to do, and succeed.
synced = Resource(
    name="synced",
    inputs=[Parameter(name="application"), Parameter(name="revision")],
    action="get",
    manifest="""
      apiVersion: argoproj.io/v1alpha1
      kind: Application
      metadata: {name: "{{inputs.parameters.application}}", namespace: argocd}
    """,
    success_condition="status.sync.status == Synced, status.sync.revision == {{inputs.parameters.revision}}",
    active_deadline_seconds=15 * 60,
)


@script(image=site.image.reference, timeout="10m", env=[Env(name="URL", value="{{workflow.parameters.url}}")])
def smoke_test() -> None:
    import os
    from urllib.request import urlopen

    urlopen(os.environ["URL"], timeout=30)


@script(
    image=site.image.reference, timeout="10m", env=[Env(name="SINCE", value="{{workflow.creationTimestamp.RFC3339}}")]
)
def first_machine_failed() -> None:
    import os
    from datetime import datetime

    import guards

    staging = guards.Cluster.connect("staging")
    guards.within_budget(staging).raise_if_failed()  # the Nodes are reachable, and no second machine is down
    new = [each for each in staging.machines() if each.created_at >= datetime.fromisoformat(os.environ["SINCE"])]
    if len(new) != 1 or not new[0].never_ready:
        raise SystemExit("This is not a first machine that never became Ready, so a person must decide.")
    minors = {tuple(each.version.split(".")[:2]) for each in staging.machines() if each.scope == "control-plane"}
    if len(minors) > 1:
        raise SystemExit("The commit changes the control plane's minor version, which cannot be downgraded.")


revert = Script(
    name="revert",
    image="docker.io/alpine/git",  # any image with git and sh; pin it
    command=["sh", "-eu"],
    timeout="10m",
    env=[
        Env(name="COMMIT", value=COMMIT),
        Env(name="PREVIOUS", value="{{workflow.parameters.previous}}"),
        SecretEnv(name="REMOTE", secret_name="gitops-remote", secret_key="url"),
    ],
    outputs=[Parameter(name="revision", value_from=models.ValueFrom(path="/tmp/revision"))],
    source=r"""
refuse() { echo "Not reverted: $1"; exit 1; }
git clone --quiet "$REMOTE" /tmp/repository
cd /tmp/repository
[ "$(git rev-parse HEAD)" = "$COMMIT" ] || refuse "the branch has moved on, or the commit was reverted before"
[ "$(git rev-parse HEAD^)" = "$PREVIOUS" ] || refuse "several commits are new, and any of them may be at fault"
! git log --format=%s HEAD^..HEAD | grep -q '^Revert "' || refuse "the commit is itself a revert, or merges one"
git -c user.name=staged-upgrade -c user.email=staged-upgrade@example.org revert --no-edit --mainline 1 HEAD
git push --quiet origin HEAD
git rev-parse HEAD > /tmp/revision
""",
)


def wait_for_sync(name: str, application: str, revision: str, depends: str | None = None) -> Task:
    arguments = {"application": application, "revision": revision}
    return Task(name=name, template=synced, arguments=arguments, depends=depends)


with WorkflowTemplate(
    name="staged-upgrade",
    namespace=site.argo.namespace,
    entrypoint="upgrade",
    arguments=[Parameter(name="commit"), Parameter(name="previous"), Parameter(name="url")],
    service_account_name="capi-rollout-guards",
    **pod_settings(site),
) as template, DAG(name="upgrade"):  # fmt: skip
    wait_for_sync("staging-synced", "staging", COMMIT)
    rollout(site, "staging", depends="staging-synced")
    smoke_test(name="smoke-test", depends="staging.Succeeded")
    wait_for_sync("production-synced", "production", COMMIT, depends="smoke-test")
    rollout(site, "production", depends="production-synced")

    timed_out = "{{tasks.staging.outputs.parameters.exit-code}} == 4"
    first_machine_failed(name="first-machine-failed", depends="staging.Failed", when=timed_out)
    Task(name="revert", template=revert, depends="first-machine-failed.Succeeded")
    wait_for_sync("revert-synced", "staging", "{{tasks.revert.outputs.parameters.revision}}", depends="revert")
    rollout(site, "staging", {"acknowledge": True}, name="roll-back", depends="revert-synced")

if __name__ == "__main__":
    print(template.to_yaml())
