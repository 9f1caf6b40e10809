"""The parameters of the subcommands `backstop`, `round`, `verdict` and `submit` of `python -m guards`.

All other subcommands take the parameters of a run, which are in `guards.parameters`.
"""

from enum import StrEnum
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

from guards.parameters import CONTRACT, Scope
from guards.shared.argo.stages import Stage
from guards.shared.argo.trials import Trial, parse_trials
from guards.shared.parameter_specs import (
    Count,
    Name,
    Names,
    OptionalName,
    Switch,
    Texts,
    parameter_specs,
    parsed_by,
    text_field,
)

NO_CONTROL_PLANES = "none"
"""The value of the backstop's `controlPlanes` that selects none. An empty value selects each TalosControlPlane."""
MAY_PING_OUTPUT = "may-ping"
"""The output with which a step of the backstop says that it has neither failed nor left anything unannounced."""


_MODEL_CONFIG = ConfigDict(
    frozen=True, extra="forbid", alias_generator=to_camel, populate_by_name=True, defer_build=True
)
"""The settings of the models below. A pod needs at most one of them, so each is built on first use."""


class BackstopStarts(StrEnum):
    """The runs that the backstop starts. Each value includes those before it."""

    NOTHING = "nothing"
    """It only notifies."""
    LOST_EVENTS = "lost-events"
    CONTINUE = "continue"
    ALL = "all"


class BackstopParameters(BaseModel):
    """The parameters of the periodic resync (`backstop`). An invalid value raises `pydantic.ValidationError`."""

    model_config = _MODEL_CONFIG

    namespaces: Names = Field(description="Comma-separated namespaces that contain Clusters.")
    control_planes: Texts = text_field(
        "",
        validate_default=True,
        description="Comma-separated NAMESPACE/KIND of the control planes, or `none`. Empty: each TalosControlPlane.",
    )
    skip_clusters: Texts = text_field(
        "", validate_default=True, description="Comma-separated NAMESPACE/NAME of the Clusters with `trigger: false`."
    )
    clusters: Texts = text_field(
        "",
        validate_default=True,
        description="Comma-separated NAMESPACE/NAME of the Clusters to compare with the record in their Lease.",
    )
    starts: BackstopStarts = text_field(
        BackstopStarts.LOST_EVENTS,
        description="The runs to start: none, those of lost events, also those that continue a rollout, or all.",
    )
    ping_secret: OptionalName = text_field("", description="Secret that holds the URL to ping after the pass.")
    workflow_namespace: Name = Field(description="Namespace of the runs.")
    instance_id: str = Field(
        "",
        pattern=r"^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$",
        description="instanceID of the workflow controller, if it has one.",
    )
    contract: str = Field(CONTRACT, description="Contract version of the WorkflowTemplate.")


class RoundParameters(BaseModel):
    """The parameters of `python -m guards round`.

    That command runs in a pod that follows a machine's replacement, so that Argo shows it and runs its hooks. An
    invalid value raises `pydantic.ValidationError`.
    """

    model_config = _MODEL_CONFIG

    cluster_name: Name
    cluster_namespace: Name
    scope: Scope
    round: Count = Field(description="With a stage, the number of the round.")
    sequence: str = Field(description="The id of the rounds that this one belongs to.")
    stage: Stage | None = Field(None, description="The stage to wait in. Without one, wait for the next round.")
    contract: str = CONTRACT
    workflow_name: OptionalName
    workflow_namespace: OptionalName
    workflow_uid: str


class VerdictParameters(BaseModel):
    """The parameters of `python -m guards verdict`. An invalid value raises `pydantic.ValidationError`."""

    model_config = _MODEL_CONFIG

    cluster_name: Name
    cluster_namespace: Name
    call: str = Field(description="The trials to wait for, with their values.")
    trials: Annotated[tuple[Trial, ...], parsed_by(parse_trials)] = Field(
        description="All trials of the WorkflowTemplate, as JSON."
    )
    drill: Switch = Field(description="Whether the Workflow is a drill, not a run.")
    contract: str = CONTRACT
    workflow_name: OptionalName
    workflow_namespace: OptionalName
    workflow_uid: str


class SubmitParameters(BaseModel):
    """The parameters of `python -m guards submit`, a step of a user's own Workflow."""

    model_config = _MODEL_CONFIG

    arguments: dict[str, str] = Field(description="The validated arguments of the run, with its Cluster.")
    node: str = Field(min_length=1, description="The full name of the step's Argo node.")
    contract: str = CONTRACT
    workflow_name: OptionalName
    workflow_namespace: Name
    workflow_uid: str = Field(min_length=1)

    @property
    def cluster_name(self) -> str:
        return self.arguments["clusterName"]

    @property
    def cluster_namespace(self) -> str:
        return self.arguments["clusterNamespace"]


BACKSTOP_SPECS = parameter_specs(BackstopParameters)
ROUND_SPECS = parameter_specs(RoundParameters)
SUBMIT_SPECS = parameter_specs(SubmitParameters)
VERDICT_SPECS = parameter_specs(VerdictParameters)
