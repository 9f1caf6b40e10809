"""A builder of one node of a Workflow's status."""


def node(template: str, phase: str = "Succeeded", kind: str = "Steps", **fields: object) -> dict:
    return {"templateName": template, "phase": phase, "type": kind, **fields}
