"""The config key `preconditions`, and its conversion to run parameters."""

import re
from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field, field_validator, model_validator
from pydantic.alias_generators import to_camel

from guards.shared.preconditions import NODE_TEST_ENTRY, WORKLOADS_ENTRY, Probe, validate_waiver
from guards.shared.workload_access import KUBECONFIGS_SECRET
from workflows.site.sections.forms import (
    DIGEST,
    IMAGE_REFERENCE,
    IMAGE_REPOSITORY,
    IMAGE_TAG,
    PATTERN_DESCRIPTIONS,
    ConfigSection,
    Items,
    Name,
)

_TALOSCTL_IMAGE = "ghcr.io/siderolabs/talosctl"
NODE_TEST_IMAGE = "gcr.io/distroless/python3-debian13:nonroot"
"""Each wiped Node pulls it without a login, so it is not on Docker Hub, which limits such pulls."""
_DEPENDENTS = {"localVolumes": "allVolumes", "workloads": "nodeTest"}


class TalosctlImage(ConfigSection):
    """The official talosctl image, or a mirror of it."""

    name: Annotated[str, Field(pattern=IMAGE_REPOSITORY)] = _TALOSCTL_IMAGE
    """Repository of the image, without a tag."""
    tag: Annotated[str, Field(pattern=IMAGE_TAG)] | None = None
    """Image tag. The default is the newest Talos that the pools of this file name, or else the tested release. If you
    set it, use your newest Talos version, or that of the bootstrap provider if it is older.
    """
    digest: Annotated[str, Field(pattern=DIGEST)] | None = None
    """Image digest (`sha256:...`), to pin the tag."""

    @model_validator(mode="after")
    def _require_tag_for_digest(self) -> TalosctlImage:
        if self.digest and not self.tag:
            raise ValueError("digest pins one release, but the default tag follows the pools; set tag too")
        return self


class DisruptionBudgets(ConfigSection):
    """The credential with which a run reads PodDisruptionBudgets."""

    secret: Name
    """Name of a Secret in `argo.namespace` whose key `<namespace>.<cluster>` holds a read-only kubeconfig, used to read
    the workload cluster's PodDisruptionBudgets.
    """


def _expand_budgets_switch(value: object) -> object:
    return {"secret": KUBECONFIGS_SECRET} if value is True or value is None else value


def _expand_talosctl_switch(value: object) -> object:
    return {} if value is True or value is None else value


class ClusterPreconditions(ConfigSection):
    """The precondition failures to ignore for one cluster."""

    waive: Items[Annotated[str, AfterValidator(validate_waiver)]] = Field(default=(), strict=False)
    """Preconditions to ignore: `RULE`, or `RULE/NAME` such as `host-power/server-3`. `*` matches any text."""


class Preconditions(ClusterPreconditions):
    """The conditions that a run verifies before each permit. `false` turns one off.

    Kubernetes versions are always verified.
    """

    references: bool = True
    """Verify that the bootstrap and infrastructure templates that pools reference exist, as well as any referenced
    Secrets that the run may read. This grants runs `list` on the templates.
    """
    talosctl: Annotated[
        TalosctlImage | Literal[False],
        BeforeValidator(_expand_talosctl_switch, json_schema_input_type=bool | TalosctlImage | None),
    ] = Field(default=True, validate_default=True)
    """For Talos clusters: validate the machine configuration with talosctl. Name an image to use a mirror, or another
    release.
    """
    hosts: bool = True
    """For Sidero Metal and Metal3: verify that the bare-metal host of a removed machine can be reused for its
    replacement. This grants runs `list` on the hosts, through a ClusterRole for Sidero.
    """
    images: bool = True
    """Verify that the OS, installer and Kubernetes images exist. The step pods must be able to reach them."""
    disruption_budgets: Annotated[
        DisruptionBudgets | Literal[False],
        BeforeValidator(_expand_budgets_switch, json_schema_input_type=bool | DisruptionBudgets | None),
    ] = Field(default=True, validate_default=True)
    """Verify that no PodDisruptionBudget makes a drain impossible. `true` uses the kubeconfig that `connect` stores. To
    use your own, name its Secret instead. The step pods must be able to reach the workload cluster.
    """
    local_volumes: bool = True
    """Hold a machine that has a node-local volume which no `storage` entry covers, or an application's writable
    `hostPath`. Also hold a rollout for a known storage system on the machines that has neither an entry nor a check.
    Needs `connect`.
    """
    all_volumes: bool = True
    """Hold a rollout until `storage` or `volumes` accounts for every bound volume that is not known to be external.
    Rook, Longhorn and LINSTOR need an answer even without a volume. `localVolumes: false` turns it off too.
    """
    workloads: bool = True
    """Hold the next machine until what worked on a replaced Node works again: its DaemonSets and static pods, and the
    owners of its other pods. Also hold it for a new Node that is cordoned or tainted, or lacks a label, a device or a
    driver that is in use, and for a workload that breaks anywhere in the cluster. Needs `connect`.
    """
    node_test: bool | Annotated[str, Field(pattern=IMAGE_REFERENCE)] = True
    """Test each Node's pod network, access to the API, DNS, kubelet and clock, with DaemonSets that `connect` deploys.
    Each test must pass on some Node, and a new Node must pass those that the old one passed. `workloads: false` turns
    it off too. You can name an image with Python 3.11 or newer, which replaces
    `gcr.io/distroless/python3-debian13:nonroot`.
    """

    @field_validator("node_test", mode="before")
    @classmethod
    def _require_boolean_or_image(cls, value: object) -> object:
        is_image = isinstance(value, str) and re.fullmatch(IMAGE_REFERENCE, value) and "://" not in value
        if isinstance(value, bool) or is_image:
            return value
        raise ValueError(f"expected true, false, or {PATTERN_DESCRIPTIONS[IMAGE_REFERENCE]}")

    @model_validator(mode="before")
    @classmethod
    def _turn_off_dependents(cls, section: object) -> object:
        """Turn off a precondition together with the one that it extends. Keys can be in snake case too."""
        if not isinstance(section, dict):
            return section
        given = {to_camel(str(key)): value for key, value in section.items()}
        for base, dependent in _DEPENDENTS.items():
            if given.get(base) is not False:
                continue
            if given.get(dependent):
                raise ValueError(f"{dependent} contradicts {base}: false; turn both on, or both off")
            if dependent not in given:
                section = section | {dependent: False}
        return section

    @property
    def node_test_image(self) -> str:
        """The image of the node test, or "" if the test is off."""
        if isinstance(self.node_test, str):
            return self.node_test
        return NODE_TEST_IMAGE if self.node_test else ""

    @property
    def probes(self) -> str:
        """The enabled probes, as the value of the run parameter `preconditions`."""
        entries: list[str] = []
        if self.references:
            entries.append(Probe.REFERENCES)
        if self.talosctl:
            entries.append(Probe.TALOSCTL)
        if self.hosts:
            entries.append(Probe.HOSTS)
        if self.images:
            entries.append(Probe.IMAGES)
        if self.disruption_budgets:
            entries.append(f"{Probe.DISRUPTION_BUDGETS}={self.disruption_budgets.secret}")
        if self.local_volumes:
            entries.append(Probe.LOCAL_VOLUMES)
        if self.workloads:
            entries.append(WORKLOADS_ENTRY)
        if self.node_test:
            entries.append(NODE_TEST_ENTRY)
        return ",".join(entries)

    def probes_with(self, *, storage: bool) -> str:
        """Return `probes` for one cluster. A `storage` entry adds the probe for last copies."""
        entries = [self.probes] if self.probes else []
        if storage:
            entries.append(Probe.STORAGE)
        return ",".join(entries)
