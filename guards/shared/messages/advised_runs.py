"""The run that a remedy asks for, and the only place that writes it as a `capi-rollout submit` command."""

import shlex
from dataclasses import dataclass
from typing import Any

from pydantic import SerializerFunctionWrapHandler, model_serializer

from guards.shared.messages.cli_hints import cli_hint, runs_namespace_flag
from guards.shared.naming import ARGO_NAMESPACE
from guards.shared.runs import RunKind


@dataclass(frozen=True, slots=True)
class AdvisedRun:
    """A run that an operator is advised to submit. `str` gives its command. The field names are stored."""

    cluster: str = ""
    """The Cluster's name. If this or the next field is empty, `submit` takes it from the config."""
    namespace: str = ""
    workflow_namespace: str = ARGO_NAMESPACE
    kind: RunKind = RunKind.ORDINARY
    scope: str = ""
    """A value of `Scope`. Empty for the default, and beside `pools`, which imply their scope."""
    pools: tuple[str, ...] = ()
    replaced_machine: str = ""
    """The machine that a run of the kind REPLACE is for."""
    data_exists_elsewhere: bool = False
    """Whether the operator gives up the data of that machine."""
    acknowledge: bool = False
    has_budget_per_scope: bool = False
    """Whether the run overrides a `budgetScope` of `cluster`."""
    watch: bool = False

    def __str__(self) -> str:
        flags = [
            "--budget-scope scope" if self.has_budget_per_scope else "",
            *_repeated("--scope", self.scope),
            *_repeated("--pool", *self.pools),
            "--acknowledge" if self.acknowledge else "",
            "--repair" if self.kind is RunKind.REPAIR else "",
            *_repeated("--replace", self.replaced_machine),
            "--data-exists-elsewhere" if self.data_exists_elsewhere else "",
            runs_namespace_flag(self.workflow_namespace),
            "--watch" if self.watch else "",
        ]
        return cli_hint("submit", self.cluster, self.namespace, *flags)

    @model_serializer(mode="wrap")
    def _without_empty_fields(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        return {key: value for key, value in serialize(self).items() if value}  # the Lease has little room


def _repeated(flag: str, *values: str) -> list[str]:
    return [f"{flag} {shlex.quote(value)}" for value in values if value]
