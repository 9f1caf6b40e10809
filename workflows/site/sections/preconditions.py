"""The config key `preconditions`, and its conversion to run parameters."""

import re
from typing import Annotated

from pydantic import AfterValidator, BeforeValidator, Field, field_validator, model_validator

from guards.shared.preconditions import NODE_TEST_ENTRY, WORKLOADS_ENTRY, Probe, validate_waiver
from guards.shared.workload_access import KUBECONFIGS_SECRET
from workflows.site.sections.forms import IMAGE_REFERENCE, IMAGE_REPOSITORY, PATTERN_DESCRIPTIONS, ConfigSection, Name
from workflows.site.sections.installation import Image

_TALOSCTL_IMAGE = "ghcr.io/siderolabs/talosctl"
NODE_TEST_IMAGE = "docker.io/library/python:3.13-alpine"


class TalosctlImage(Image):
    """The official talosctl image, or a mirror of it."""

    name: Annotated[str, Field(pattern=IMAGE_REPOSITORY)] = _TALOSCTL_IMAGE
    """Repository of the image, without a tag."""


class DisruptionBudgets(ConfigSection):
    secret: Name
    """Name of a Secret in `argo.namespace` whose key `<namespace>.<cluster>` holds a read-only kubeconfig, used to read
    the workload cluster's PodDisruptionBudgets.
    """


def _expand_budgets_switch(value: object) -> object:
    if isinstance(value, bool):
        return {"secret": KUBECONFIGS_SECRET} if value else None
    return value


class ClusterPreconditions(ConfigSection):
    """The precondition failures to ignore for one cluster."""

    waive: tuple[Annotated[str, AfterValidator(validate_waiver)], ...] = Field(default=(), strict=False)
    """Preconditions to ignore: `RULE`, or `RULE/NAME` such as `host-power/server-3`. `*` matches any text."""


class Preconditions(ClusterPreconditions):
    """The conditions that a run in enforce mode verifies before each permit.

    Kubernetes versions are always verified.
    """

    references: bool = False
    """Verify that the bootstrap and infrastructure templates that pools reference exist, as well as any referenced
    Secrets that the run may read. Enabling this grants runs `list` on the templates.
    """
    talosctl: TalosctlImage | None = None
    """Validate the Talos configuration with the talosctl of this image. Use your newest Talos version as the tag, or
    that of the bootstrap provider if it is older.
    """
    hosts: bool = False
    """For Sidero Metal and Metal3: verify that the bare-metal host of a removed machine can be reused for its
    replacement. Enabling this grants runs `list` on the hosts, through a ClusterRole for Sidero.
    """
    images: bool = False
    """Verify that the OS, installer and Kubernetes images exist. The step pods must be able to reach them."""
    disruption_budgets: Annotated[
        DisruptionBudgets | None,
        BeforeValidator(_expand_budgets_switch, json_schema_input_type=bool | DisruptionBudgets | None),
    ] = None
    """Verify that no PodDisruptionBudget makes a drain impossible. `true` uses the kubeconfig that `connect` stores. To
    use your own, name its Secret instead. The step pods must be able to reach the workload cluster.
    """
    local_volumes: bool = False
    """Hold a machine that has a bound node-local volume which no `storage` entry covers. Also hold a rollout
    for a known storage system on the machines that has neither an entry nor a check. Needs `connect`.
    """
    all_volumes: bool = False
    """Hold a rollout until `storage` or `volumes` accounts for every bound volume that is not known to be external.
    Rook, Longhorn and LINSTOR need an answer even without a volume. It turns on `localVolumes`.
    """
    workloads: bool = False
    """Hold the next machine until what worked on a replaced Node works again: its DaemonSets and static pods, the
    owners of its other pods, and the labels and resources that they used. Also hold it for a new taint, and for a
    workload that breaks anywhere in the cluster. Needs `connect`.
    """
    node_test: bool | Annotated[str, Field(pattern=IMAGE_REFERENCE)] = False
    """Test each Node's pod network, access to the API, DNS, kubelet and clock, with a DaemonSet that `connect` deploys.
    A new Node must pass each test that the old one passed. It turns on `workloads`. Instead of `true`, you can name an
    image with Python 3.11 or newer, which replaces `docker.io/library/python:3.13-alpine`.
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
    def _imply_workloads(cls, section: object) -> object:
        if not isinstance(section, dict) or not section.get("nodeTest", section.get("node_test")):
            return section
        if section.get("workloads") is False:
            raise ValueError("nodeTest contradicts workloads: false; turn both on, or both off")
        return {"workloads": True} | section

    @model_validator(mode="before")
    @classmethod
    def _imply_local_volumes(cls, section: object) -> object:
        """Turn on `localVolumes` if `allVolumes` is true. Python callers may spell both in snake case."""
        if not isinstance(section, dict):
            return section
        all_volumes = section.get("allVolumes", section.get("all_volumes"))
        if all_volumes is not True:
            return section

        key = "local_volumes" if "local_volumes" in section else "localVolumes"
        if section.get(key) is False:
            raise ValueError("allVolumes: true contradicts localVolumes: false; give both the same value")
        return {key: True} | section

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
