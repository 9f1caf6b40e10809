"""A user's own Workflows, built with the public API, on the real Argo and Cluster API controllers."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
import yaml
from hera.workflows import DAG, Parameter, Step, Steps, Suspend, Workflow, models, script

import guards
from tests.system.cluster.gate.support.fleet import Fleet, fleet, slow_wipe
from tests.system.cluster.gate.support.lab import CLUSTER, ENDED, WEB, Lab
from tests.system.cluster.support.management import Object, Run
from workflows import Site, mutex, rollout
from workflows.manifests.pod_security import restricted_container_context, restricted_pod_context

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


@pytest.fixture(scope="module")
def installed(management, tmp_path_factory) -> Iterator[Fleet]:
    """Two clusters of the same name in different namespaces, each with one worker."""
    settings = {"serviceAccounts": ["submitter", "guards"], "preconditions": {"references": True}}
    labs = [(1, {"trigger": False})] * 2
    with fleet(management, tmp_path_factory.mktemp("library"), None, labs, settings=settings) as found:
        found.until("the gates", lambda: all(row["state"] == "up-to-date" for row in found.of_all("status")[1]))
        yield found


@pytest.fixture(scope="module")
def site(installed: Fleet) -> Site:
    loaded = Site.load(installed.site)
    name, _, tag = installed.management.image.rpartition(":")
    return loaded.model_copy(update={"image": loaded.image.model_copy(update={"name": name, "tag": tag})})


def key(lab: Lab) -> str:
    return f"{lab.namespace}/{CLUSTER}"


@contextmanager
def own_workflow(site: Site, name: str, **options) -> Iterator[Workflow]:
    with Workflow(name=name, namespace=site.argo.namespace, entrypoint="all", **options) as workflow:
        yield workflow


def start(installed: Fleet, workflow: Workflow) -> Run:
    """Start it from a WorkflowTemplate, because test_strict may have the shared controller allow only references."""
    own = workflow.to_dict()
    reference = {"spec": {"workflowTemplateRef": {"name": workflow.name}}}
    for manifest in (own | {"kind": "WorkflowTemplate"}, own | reference):
        installed.management.kubectl("create", "-f", "-", stdin=json.dumps(manifest))
    return Run(installed.management, str(workflow.name), installed.namespace)


def runs_of(installed: Fleet, outer: Run) -> list[Object]:
    found = installed.management.list("workflows", installed.namespace, "capi-rollout/cluster")
    own = (each for each in found if each["metadata"]["annotations"]["capi-rollout/submitted-by"].endswith(outer.name))
    return sorted(own, key=lambda each: each["metadata"]["creationTimestamp"])


def node(outer: Run, name: str) -> Object:
    (found,) = (each for each in outer.workflow()["status"]["nodes"].values() if each["displayName"] == name)
    return found


def outputs(outer: Run, name: str) -> dict[str, str]:
    return {each["name"]: each["value"] for each in node(outer, name)["outputs"]["parameters"]}


def pods(outer: Run) -> list[Object]:
    return outer.management.list("pods", outer.namespace, f"workflows.argoproj.io/workflow={outer.name}")


def test_two_clusters_roll_in_turn_and_a_killed_step_starts_no_second_run(installed: Fleet, site: Site) -> None:
    first, second = installed.labs
    slow_wipe(first, on=True)
    first.commit(1, WEB)
    second.commit(1, WEB)
    arguments = [Parameter(name="scope", value="workers"), Parameter(name="then", value=key(second))]
    with own_workflow(site, "in-turn", arguments=arguments) as workflow, Steps(name="all"):
        rollout(site, key(first), {"scope": "workers"}, name="first")
        rollout(site, "{{workflow.parameters.then}}", {"scope": "{{workflow.parameters.scope}}"}, name="second")
    outer = start(installed, workflow)

    installed.until("the first departure", lambda: first.seen.departures or outer.phase in ENDED)
    (killed,) = (each["metadata"]["name"] for each in pods(outer))
    installed.management.kubectl("-n", outer.namespace, "delete", "pod", killed)

    def is_followed_again() -> bool:
        return any(each["metadata"]["name"] != killed and each["status"]["phase"] == "Running" for each in pods(outer))

    installed.until("the step's second pod", is_followed_again)
    assert second.seen.grants == []
    slow_wipe(first, on=False)
    installed.until("the end of the Workflow", lambda: outer.phase in ENDED)

    assert outer.phase == "Succeeded", outer.message
    one, other = runs_of(installed, outer)
    assert [each["metadata"]["labels"]["capi-rollout/namespace"] for each in (one, other)] == [
        first.namespace,
        second.namespace,
    ]
    assert other["metadata"]["labels"]["capi-rollout/scope"] == "workers"
    assert one["status"]["finishedAt"] <= other["metadata"]["creationTimestamp"]
    assert outputs(outer, "first") == {"run": one["metadata"]["name"], "exit-code": "0", "findings": "[]"}
    assert [(lab.seen.violations(), lab.available(WEB, 1)) for lab in installed.labs] == [([], 1)] * 2


def test_job_with_the_mutex_keeps_a_run_queued_and_terminating_that_run_fails_its_step(
    installed: Fleet, site: Site
) -> None:
    first, second = installed.labs
    with own_workflow(site, "firmware", synchronization=mutex(site, key(first))) as workflow:
        Suspend(name="all")
    job = start(installed, workflow)
    installed.until("the job", lambda: job.phase in ("Running", *ENDED))
    holder = f"{installed.namespace}/firmware"
    assert holder in installed.cli(first, "explain")
    assert holder not in installed.cli(second, "explain")

    with own_workflow(site, "queued") as workflow, DAG(name="all"):
        rollout(site, key(first), name="first") >> rollout(site, key(second), name="second")
    outer = start(installed, workflow)
    installed.until(
        "the queue", lambda: [each.get("status", {}).get("phase") for each in runs_of(installed, outer)] == ["Pending"]
    )
    (queued,) = (each["metadata"]["name"] for each in runs_of(installed, outer))
    assert holder in json.loads(installed.cli(first, "explain", "-o", "json"))["headline"]

    installed.management.run("argo", "terminate", "-n", installed.namespace, queued)
    installed.until("the end of the Workflow", lambda: outer.phase in ENDED)
    assert (outer.phase, node(outer, "second")["phase"], len(runs_of(installed, outer))) == ("Failed", "Omitted", 1)
    found = outputs(outer, "first")
    assert (found["run"], found["exit-code"], len(json.loads(found["findings"]))) == (queued, "1", 1)

    installed.management.run("argo", "stop", "-n", installed.namespace, job.name)  # as `explain` advises
    installed.until("the end of the job", lambda: job.phase in ENDED)
    assert holder not in installed.cli(first, "explain")


def test_step_inside_a_template_with_its_clusters_mutex_fails_instead_of_waiting(installed: Fleet, site: Site) -> None:
    first, _ = installed.labs
    arguments = [Parameter(name="cluster", value=key(first))]  # `rollout` itself refuses a cluster that it can see
    with own_workflow(site, "deadlock", arguments=arguments) as workflow:
        with Steps(name="locked", synchronization=mutex(site, key(first))) as locked:
            rollout(site, "{{workflow.parameters.cluster}}", name="inner")
        with Steps(name="all"):
            Step(name="locked", template=locked)
    outer = start(installed, workflow)
    installed.until("the end of the Workflow", lambda: outer.phase in ENDED)
    assert (outer.phase, outputs(outer, "inner")["exit-code"], runs_of(installed, outer)) == ("Failed", "2", [])


def test_stopping_the_outer_workflow_leaves_its_run_running(installed: Fleet, site: Site) -> None:
    first, _ = installed.labs
    slow_wipe(first, on=True)
    departed = len(first.seen.departures)
    first.commit(2, WEB)
    with own_workflow(site, "stopped") as workflow, Steps(name="all"):
        rollout(site, key(first), {"scope": "workers"}, name="first")
    outer = start(installed, workflow)
    installed.until("the departure", lambda: first.seen.departures[departed:])
    installed.management.run("argo", "stop", "-n", installed.namespace, outer.name)
    installed.until("the end of the Workflow", lambda: outer.phase in ENDED)
    (run,) = runs_of(installed, outer)
    assert (outer.phase, run["status"]["phase"]) == ("Failed", "Running")
    slow_wipe(first, on=False)
    assert installed.exit_of(Run(installed.management, run["metadata"]["name"], installed.namespace)) == 0


def before_firmware_update(name: str) -> None:
    import guards

    cluster = guards.Cluster.connect(name)
    guards.wait_until_settled(cluster, timeout="5m").raise_if_failed()
    guards.within_budget(cluster, max_unavailable=0).raise_if_failed()
    print(guards.preflight(cluster).decision, len(cluster.machines()))


def try_to_write(name: str) -> None:
    from kubernetes import client, config

    config.load_incluster_config()
    namespace, cluster = name.split("/")
    leases, custom = client.CoordinationV1Api(), client.CustomObjectsApi()
    permit = "capi-rollout.github.io", "v1alpha1", namespace, "rolloutpermits", f"capi-rollout-{cluster}"
    lease = {"metadata": {"name": f"capi-rollout-{cluster}"}}
    stored = custom.get_namespaced_custom_object(*permit)
    for write in (
        lambda: custom.replace_namespaced_custom_object_status(*permit, stored),
        lambda: custom.patch_namespaced_custom_object_status(*permit, {"status": {"message": "mine"}}),
        lambda: leases.create_namespaced_lease(namespace, lease),
        lambda: leases.replace_namespaced_lease(f"capi-rollout-{cluster}", namespace, lease),
        lambda: leases.patch_namespaced_lease(f"capi-rollout-{cluster}", namespace, lease),
    ):
        try:
            write()
            print("written")
        except client.ApiException as error:
            print(error.status)


def test_script_calls_the_guards_with_the_exported_account_which_cannot_write(
    installed: Fleet, site: Site, monkeypatch, capsys
) -> None:
    _, lab = installed.labs
    in_a_pod = script(
        image=site.image.reference,
        service_account_name="capi-rollout-guards",
        security_context=models.SecurityContext.model_validate(restricted_container_context()),
        pod_security_context=models.PodSecurityContext.model_validate(restricted_pod_context()),
    )
    with own_workflow(site, "guarded") as workflow, Steps(name="all"):
        for function in (before_firmware_update, try_to_write):
            in_a_pod(function)(arguments={"name": key(lab)})
    outer = start(installed, workflow)
    installed.until("the end of the Workflow", lambda: outer.phase in ENDED)
    logs = [installed.management.api.log(pod["metadata"]["name"], outer.namespace, "main") for pod in pods(outer)]
    printed = [[line for line in log.splitlines() if not line.startswith("time=")] for log in logs]
    assert (outer.phase, printed) == ("Succeeded", [["converged 2"], ["403"] * 5]), logs

    recorded = yaml.safe_load(lab.kubectl("get", "cluster-api,rolloutpermits", "-o", "json"))
    monkeypatch.setattr(guards.Cluster, "connect", lambda name: guards.Cluster.from_objects(recorded, name))
    before_firmware_update(key(lab))
    assert capsys.readouterr().out.splitlines()[-1] == "converged 2"
