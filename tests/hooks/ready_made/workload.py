"""Calls a ready-made hook against sample objects, through fake_kubectl.py."""

import inspect
import json
import subprocess
import textwrap
from pathlib import Path
from typing import Any
from uuid import NAMESPACE_DNS, uuid5

import pytest

VALUES = {
    "namespace": "default",
    "cluster": "homelab",
    "machine": "workers-old",
    "node": "w1",
    "successor": "workers-new",
    "successor_node": "w1",
    "grace_seconds": "0",
}
SCALE_DOWN = {"successor": "", "successor_node": ""}


def uuid(name: str) -> str:
    return str(uuid5(NAMESPACE_DNS, name))


def metadata(name: str, namespace: str | None, labels: dict[str, str] | None = None, life: str = "") -> dict[str, Any]:
    """Return object metadata; a different `life` gives the same name a different UID."""
    found = {"name": name, "uid": uuid(name + life), "resourceVersion": "7", "labels": labels or {}}
    return found | ({"namespace": namespace} if namespace else {})


def call(hook: Any, **values: str) -> Any:
    """Run the function's own source without its module, as its pod does, with the values that it declares."""
    function, scope = hook.wrapped_function, {}
    source = textwrap.dedent(inspect.getsource(function))
    exec(source[source.index("def ") :], scope)
    declared = inspect.signature(function).parameters
    return scope[function.__name__](**{key: value for key, value in (VALUES | values).items() if key in declared})


class Workload:
    def __init__(self, path: Path) -> None:
        self._path = path
        self.objects: dict[str, Any] = {}
        self.commands: list[tuple[list[str], Any]] = []
        """The arguments and standard input of each kubectl call made by the most recently run hook."""

    def run(self, hook: Any, fail_at: int | None = None, **values: str) -> Any:
        self._path.write_text(json.dumps({"objects": self.objects, "commands": [], "fail_at": fail_at}))
        try:
            return call(hook, **values)
        finally:
            saved = json.loads(self._path.read_text())
            self.objects, self.commands = saved["objects"], saved["commands"]

    def changes(self) -> list[tuple[str, Any]]:
        """Return the last hook's mutating kubectl commands, without the kubeconfig and namespace flags."""
        short = [
            ([w for w in words if not w.startswith(("--kubeconfig", "--namespace"))], b) for words, b in self.commands
        ]
        return [(" ".join(words), body) for words, body in short if {"delete", "patch", "purge"} & {*words}]

    def names(self, resource: str) -> list[str]:
        return [each["metadata"]["name"] for each in self.objects[resource]]

    def refuses(self, hook: Any, message: str, **values: str) -> None:
        with pytest.raises(SystemExit, match=message):
            self.run(hook, **values)
        assert self.changes() == []

    def results_after_interruptions(self, hook: Any, **values: str) -> tuple[Any, list[Any]]:
        """Return the objects after an uninterrupted hook run, and a list of them after failing at each kubectl command
        in turn and retrying.
        """
        start, results = self.objects, []
        self.run(hook, **values)
        clean = self.objects
        for index in range(len(self.commands)):
            self.objects = start
            with pytest.raises(subprocess.CalledProcessError):
                self.run(hook, fail_at=index, **values)
            self.run(hook, **values)
            results.append(self.objects)
        return clean, results
