"""Make a Workflow wait for a slot of the fleet."""

from typing import Any

from tests.support.status.world import node, run

QUEUE = "run[1].queue"


def at(minute: int) -> str:
    return f"2026-01-01T00:{minute:02}:00Z"


def queued(*inside: dict[str, Any], **queue: object) -> dict[str, Any]:
    """Return a queued Workflow whose first preflight found machines to replace."""
    first = node("preflight", "Succeeded", decision="roll") | {"name": "run[0].preflight", "startedAt": at(0)}
    steps = (each | {"name": f"{QUEUE}[0].{each['templateName']}", "startedAt": at(21)} for each in inside)
    found = run("Running", first, *steps)
    state = {"children": ["x"]} if inside else {"synchronizationStatus": {"waiting": "lock"}, "message": "Waiting for"}
    head = {"name": QUEUE, "type": "Steps", "templateName": "queue", "phase": "Pending", "startedAt": at(1)}
    found["status"]["nodes"]["queue"] = head | state | queue
    return found
