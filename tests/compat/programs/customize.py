"""The changes to the WorkflowTemplate that the manual of ca08c55c shows."""

from hera.workflows import Container, WorkflowTemplate, models

from workflows import step


def customize(template: WorkflowTemplate) -> None:
    template.pod_priority_class_name = "system-cluster-critical"
    step(template, "workers").node_selector = {"role": "management"}

    announce = Container(name="announce", image="example.org/announce:1", service_account_name="capi-rollout-guards")
    template.templates.append(announce)
    groups = step(template, "rollout").steps or []
    place = [group.root[0].name for group in groups].index("workers")
    groups.insert(place, models.ParallelSteps([models.WorkflowStep(name="announce", template="announce")]))
