"""The real `submit --replace` at a terminal: a process that stays beside its run until it has deleted the Machine."""

from collections.abc import Callable
from contextlib import chdir, nullcontext, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from io import StringIO
from pathlib import Path
from unittest.mock import patch

from guards.kube.access import WORKFLOW
from guards.simulator.simulation import RUN_NAMESPACE
from tests.rollouts.replicated.cluster import SlowCluster
from tests.rollouts.replicated.terminal import Client, program
from tests.support.rollouts.processes import Process

READING_TIME = 8
"""The seconds between the command's question and the operator's answer."""


@dataclass(frozen=True, slots=True)
class Reactions:
    on_question: Callable[[], object]
    on_submit: Callable[[dict[str, str]], object]
    """It gets the parameters of the run."""
    on_delete: Callable[[str], object]
    """It gets the name of the Machine."""
    on_exit: Callable[[], object]


class ReplaceCommand(Process):
    """The command `words`, whose question is answered with yes. It begins at the first `resume`."""

    def __init__(self, cluster: SlowCluster, words: list[str], reactions: Reactions) -> None:
        self.cluster, self.reactions, self._words = cluster, reactions, words
        self._screen, self._client = StringIO(), _Client(self)
        self.exit: int | None = None
        self.run_name = ""
        super().__init__(cluster, self._run)
        cluster.processes.append(self)

    @property
    def text(self) -> str:
        return self._screen.getvalue().strip()

    def resume(self) -> None:
        """Give the command its terminal only while it runs, because other commands run while it waits."""
        connection = patch("workflows.terminal.options.connect_management_cluster", self._connect)
        keyboard, folder = patch("sys.stdin", _Keyboard(self)), chdir(Path(__file__).parent)  # without a config file
        with connection, keyboard, folder, redirect_stdout(self._screen), redirect_stderr(self._screen):
            super().resume()
        if self.has_ended and self.exit is not None:
            self.reactions.on_exit()

    def _connect(self, *_: object) -> nullcontext:
        return nullcontext(self._client)

    def _run(self) -> None:
        try:
            program().main(self._words, "capi-rollout")
        except SystemExit as ending:
            self.exit = int(ending.code or 0)


class _Keyboard(StringIO):
    def __init__(self, command: ReplaceCommand) -> None:
        super().__init__()
        self._command = command

    def isatty(self) -> bool:
        return True

    def readline(self, *_: int) -> str:
        self._command.cluster.announce("question")
        self._command.cluster.after(1, self._command.reactions.on_question)
        self._command.sleep(READING_TIME)
        print("y")
        return "y\n"


class _Client(Client):
    def __init__(self, command: ReplaceCommand) -> None:
        super().__init__(command.cluster)
        self._command = command

    def wait(self, seconds: float) -> frozenset:
        self._command.sleep(seconds)
        return frozenset()

    def create(self, kind, namespace, body, *, dry_run=False):
        """Store the Workflow as pending, under the name that the next run will have."""
        assert (kind.name, namespace, dry_run) == (WORKFLOW.name, RUN_NAMESPACE, False)
        cluster, metadata = self._cluster, body["metadata"]
        name = self._command.run_name = f"run-{len(cluster.runs) + 1}"
        cluster.put_workflow(name, name, "Pending")
        record = cluster.find("Workflow", name)
        record.labels = metadata["labels"] | {"workflows.argoproj.io/phase": "Pending"}
        record.annotations, record.body["spec"] = dict(metadata["annotations"]), body["spec"]
        self._command.reactions.on_submit(
            {each["name"]: each["value"] for each in body["spec"]["arguments"]["parameters"]}
        )
        return self.get(kind, namespace, name)

    def patch(self, kind, _namespace, name, body) -> None:
        assert kind.name == WORKFLOW.name, f"the command patches a {kind.name}"
        record = self._cluster.find(kind.name, name)
        record.annotations.update(body["metadata"]["annotations"])
        self._cluster.touch(record)

    def delete(self, kind, namespace, name, uid, resource_version) -> None:
        self.__getattr__("delete")(kind, namespace, name, uid, resource_version)
        self._command.reactions.on_delete(name)
