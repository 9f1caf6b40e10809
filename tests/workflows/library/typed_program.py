"""A user's program for mypy, which is never run.

Each mistake ignores the error that it must cause. `mypy --strict` reports the comment if that error is missing.
"""

from typing import Final, assert_type, cast

from hera.workflows import Container, Resource, WorkflowTemplate, script

import guards
from workflows import (
    Cluster,
    Hook,
    Pool,
    Site,
    Storage,
    drill,
    hera_workflow,
    rollout,
    run_hook,
    simulate,
    step,
    submit,
    wait,
)


@script()
def announce(node: str) -> None:
    print(node)


def wrong_names(site: Site, cluster: guards.Cluster, template: WorkflowTemplate) -> None:
    guards.within_budget(cluster, scope="worker")  # type: ignore[arg-type]
    guards.wait_until_settled(cluster, scope="controlplane")  # type: ignore[arg-type]
    run_hook(site, "before_machine", announce)  # type: ignore[arg-type]
    step(template, "wrokers")  # type: ignore[call-overload]
    Storage(kind="ceph", disks="wiped")  # type: ignore[arg-type]
    Storage(kind="rook", disks="wipe")  # type: ignore[arg-type]
    rollout(site, "lab", scope="workers")  # type: ignore[call-arg]
    rollout(site, "lab", depend="staging")  # type: ignore[call-arg]
    Hook(name="announce", python=announce, retry=1)  # type: ignore[call-arg]
    print(site.clusters[0].nmae)  # type: ignore[attr-defined]


def wrong_sections(template: WorkflowTemplate) -> None:
    Cluster(name="lab", windows="sat 22:00 6h")  # type: ignore[arg-type]
    Cluster(name="lab", workers=["gpu"])  # type: ignore[list-item]
    Cluster(name="lab", controlPlane=None)  # type: ignore[call-arg]
    Cluster(name="lab").workers.append(Pool(name="gpu"))  # type: ignore[union-attr]
    Site(clusters=[Cluster(name="lab")])  # type: ignore[call-arg]
    print(step(template, "rollout").script.resources)  # type: ignore[union-attr]


def wrong_parameters(site: Site, cluster: guards.Cluster) -> None:
    submit(site, "lab", {"scoop": "all"})  # type: ignore[arg-type]
    submit(site, "lab", {"scope": "worker"})  # type: ignore[arg-type]
    submit(site, "lab", {"workersTimeout": 90})  # type: ignore[arg-type]
    rollout(site, "lab", {"acknowledge": "yes"})  # type: ignore[arg-type]
    rollout(site, "lab", {"max_concurrent_unavailable": 2})  # type: ignore[arg-type]
    hera_workflow(site, "lab", {"maxConcurrentUnavailable": "two"})  # type: ignore[arg-type]
    guards.preflight(cluster, {"remediate": "delete"})  # type: ignore[arg-type]


def wrong_objects(site: Site) -> None:
    guards.preflight("lab")  # type: ignore[arg-type]
    submit(site, site.clusters[0])  # type: ignore[arg-type]
    site.with_hooks(before_machine=["announce"])  # type: ignore[list-item]
    site.with_hooks(before_machine="announce")  # type: ignore[arg-type]


def impossible_comparisons(site: Site, cluster: guards.Cluster, result: guards.Result) -> None:
    print(result.decision == "rolling")  # type: ignore[comparison-overlap]
    print(result.findings[0].remedies[0].loss == "none")  # type: ignore[comparison-overlap]
    print(cluster.machines()[0].scope == "all")  # type: ignore[comparison-overlap]
    print(wait("run").findings[0].rule == "g2")  # type: ignore[comparison-overlap]
    print(drill(site).rows[0].result == "failed")  # type: ignore[comparison-overlap]


def wrong_simulation(site: Site) -> None:
    run = simulate(site, "lab", {"scope": "worker"})  # type: ignore[arg-type]
    print(run.outcome == "Succeeded")  # type: ignore[comparison-overlap]
    print(run.hook_calls[0].phase == "after_machine")  # type: ignore[comparison-overlap]


def correct_literals(site: Site, cluster: guards.Cluster, template: WorkflowTemplate) -> None:
    scope: Final = "workers"
    result = guards.within_budget(cluster, scope=scope)
    guards.wait_until_settled(cluster, scope=cluster.machines()[0].scope)
    print(result.decision == "roll", result.findings[0].rule == "G2", result.findings[0].remedies[0].loss == "data")
    run_hook(site, "beforeMachine", announce, {"node": "w1"})
    step(template, "control-plane")
    Storage(kind="rook", disks="wiped")
    site.with_hooks(before_machine=[announce, Hook(name="a", python=announce), Container(), Resource(action="get")])
    submit(site, "lab", {"scope": "workers", "workersTimeout": "90m", "maxRemediations": 2, "acknowledge": True})
    rollout(site, "{{item}}", with_items=["a", "b"], when="true") >> rollout(site, "lab")
    assert_type(Site.load("rollout.yaml").clusters[0].name, str)
    assert_type(guards.Cluster.connect("lab"), guards.Cluster)


def correct_variables(site: Site, cluster: guards.Cluster, text: str, from_a_file: dict[str, str]) -> None:
    guards.within_budget(cluster, scope=guards.Unchecked(text))
    run_hook(site, guards.Unchecked(text), announce)
    step(WorkflowTemplate(), guards.Unchecked("hook-before-machine-announce"))
    expression = guards.Unchecked("{{workflow.parameters.value}}")
    rollout(site, "lab", {"scope": expression, "acknowledge": expression, "maxConcurrentUnavailable": expression})
    parameters: guards.RunParameters = {"scope": "workers", "workersTimeout": text}
    submit(site, "lab", parameters)
    submit(site, "lab", cast(guards.RunParameters, from_a_file))
