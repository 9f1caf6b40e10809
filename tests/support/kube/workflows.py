"""Builders of Workflows as the report step reads them."""

from datetime import UTC, datetime
from typing import Any


def node(name: str, kind: str, phase: str, message: str = "", started: int = 0, **outputs: str) -> dict[str, Any]:
    rows = [{"name": key, "value": value} for key, value in outputs.items()]
    return {
        "name": name,
        "templateName": name.split(".")[-1].split("(")[0],
        "type": kind,
        "phase": phase,
        "message": message,
        "startedAt": f"2026-01-01T12:00:{started:02}Z",
        "outputs": {"parameters": rows},
    }


def step(
    name: str, phase: str, *attempts: tuple[str, str], summary: str = "", decision: str = ""
) -> list[dict[str, Any]]:
    """Return a step's Argo Retry node, followed by an Argo Pod node for each attempt."""
    over = node(f"run[0].{name}", "Retry", phase, "retryStrategy.expression evaluated to false")
    pods = [
        node(f"run[0].{name}({i})", "Pod", ended, message, i, summary=summary, decision=decision)
        for i, (ended, message) in enumerate(attempts)
    ]
    return [over, *pods]


def workflow(*steps: list[dict[str, Any]], uid: str = "uid-1") -> dict[str, Any]:
    nodes = [one for each in steps for one in each]
    root = {"name": "run", "templateName": "main", "type": "Steps", "phase": "Succeeded"}
    return {
        "metadata": {"uid": uid, "name": "run", "namespace": "argo"},
        "status": {"nodes": {str(i): one for i, one in enumerate([root, *nodes])}},
    }


OK = ("Succeeded", "")
GO = step("preflight", "Succeeded", OK, decision="roll", summary="roll: 6 machines")


def skipped(name: str) -> list[dict[str, Any]]:
    return [node(f"run[0].{name}", "Skipped", "Skipped", "when … evaluated false")]


NOW = datetime(2026, 1, 31, 23, 59, 5, tzinfo=UTC)
