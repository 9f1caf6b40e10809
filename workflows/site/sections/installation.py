"""The sections that describe the installation: Argo, the image, remediation, the trigger and notifications."""

import re
from datetime import timedelta
from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from guards.shared.durations import parse_duration
from guards.shared.naming import RUN_DEADLINE, TALOS_SECRET
from workflows.site.sections.forms import (
    BUS_VERSION,
    DIGEST,
    DNS_LABEL,
    IMAGE_REPOSITORY,
    IMAGE_TAG,
    LABEL_VALUE,
    NOTIFY_RECEIVER,
    VOLUME_SIZE,
    ConfigSection,
    Name,
)

PLACEHOLDER_IMAGE = "registry.example.org/capi-rollout/guards"
"""The default name of the step image. Its domain is reserved (RFC 2606), so nobody can publish an image under it."""
_UNOWNED_IMAGE = "ghcr.io/capi-rollout/guards"
"""A name that existing config files and kustomizations can have, and that anybody could register."""


def _validate_sync_period(text: str) -> str:
    if not parse_duration(text):
        raise ValueError(f"{text!r} is out of range, expected 1s or more")
    return text


SyncPeriod = Annotated[str, AfterValidator(_validate_sync_period)]


def _validate_deadline(text: str) -> str:
    if not timedelta(minutes=1) <= parse_duration(text) <= timedelta(days=365):
        raise ValueError(f"{text!r} is out of range, expected 1m to 8760h")
    return text


def _validate_backstop(value: object) -> object:
    if not (isinstance(value, bool) or value in ("continue", "all")):
        hint = "; remove the quotes" if value in ("true", "false") else ""
        raise ValueError(f"seen {value!r}, expected false, true, continue or all{hint}")
    return value


Backstop = Annotated[bool | Literal["continue", "all"], BeforeValidator(_validate_backstop)]


def _require_secret_name(value: object) -> object:
    """Require the name of a Secret. The error does not quote the value, which is likely to be the secret URL."""
    if not (isinstance(value, str) and re.fullmatch(DNS_LABEL, value)):
        raise ValueError("expected the name of a Secret, like capi-rollout-ping; the URL goes under its key url")
    return value


PingSecret = Annotated[Name, BeforeValidator(_require_secret_name)]


class Argo(ConfigSection):
    """The installation of Argo Workflows that runs the rollouts."""

    namespace: Name = "argo"
    """Namespace of the WorkflowTemplate and its runs. A namespaced controller must manage this namespace."""
    instance_id: Annotated[Annotated[str, Field(pattern=LABEL_VALUE)] | None, Field(alias="instanceID")] = None
    """The `instanceID` of the workflow controller, if it has one. See docs/compatibility.md#argo-workflows."""
    deadline: Annotated[str, AfterValidator(_validate_deadline)] = RUN_DEADLINE
    """Maximum duration of a run, not counting time spent in queues or waiting for checks, soak times, approvals or
    maintenance windows. See docs/scheduling.md#timeouts.
    """
    artifacts: bool = False
    """Store each run's report in Argo's artifact repository, which must be configured. See docs/compatibility.md."""


class Image(ConfigSection):
    """The container image that the Workflow's steps run: `name:tag`, with an optional `@digest`."""

    name: Annotated[str, Field(pattern=IMAGE_REPOSITORY)] = PLACEHOLDER_IMAGE
    """Repository of the image, without a tag. The default is a placeholder that cannot be pulled."""
    tag: Annotated[str, Field(pattern=IMAGE_TAG)]
    """Image tag."""
    digest: Annotated[str, Field(pattern=DIGEST)] | None = None
    """Image digest (`sha256:...`), to pin the tag."""

    @property
    def pin(self) -> str:
        """The part of the reference that selects the version: `TAG` or `TAG@DIGEST`."""
        return f"{self.tag}@{self.digest}" if self.digest else self.tag

    @property
    def reference(self) -> str:
        return f"{self.name}:{self.pin}"

    @property
    def placeholder_warning(self) -> str:
        """A warning if the image name is a placeholder; otherwise empty."""
        if not is_placeholder_image(self.reference):
            return ""
        risk = "anybody could publish an image under it" if self.name == _UNOWNED_IMAGE else "it cannot be pulled"
        return f"image.name {self.name} is a placeholder: {risk}. Set your own (docs/install.md)."


def is_placeholder_image(image: str) -> bool:
    """Return whether an image is a placeholder: at registry.example.org, or an unowned name without a digest."""
    if image.startswith("registry.example.org/"):
        return True

    # With a digest, a stranger cannot substitute the image, and a real release may be published under that name.
    is_pinned = "@" in image
    is_unowned = image.partition(":")[0] == _UNOWNED_IMAGE
    return is_unowned and not is_pinned


class Remediation(ConfigSection):
    """What a run may do to a stuck machine."""

    enabled: bool = False
    """Allow runs to reboot a stuck machine. With the parameter `remediate: reboot-delete`, they also delete it if it
    stays stuck.
    """
    talos_secret: Name = TALOS_SECRET
    """Name of a Secret in `argo.namespace` whose key `<namespace>.<cluster>` holds a talosconfig with the role
    `os:operator`, used to reboot stuck machines and, with `hosts.rebootFreed`, freed hosts. `submit --replace`
    needs it for a control-plane machine.
    """


class Hosts(ConfigSection):
    """What a run does for bare-metal hosts without a BMC."""

    reboot_freed: bool = False
    """For Sidero Metal: reboot each freed host that has no BMC, so that Sidero **erases all its disks**.
    It implies `preconditions.hosts`, and needs the credential in `remediation.talosSecret`. See docs/hosts.md.
    """


class JetStream(ConfigSection):
    """A generated NATS JetStream EventBus."""

    version: Annotated[str, Field(pattern=BUS_VERSION)]
    """NATS version. It must be listed in the configuration of the Argo Events controller."""
    replicas: Annotated[int, Field(ge=1)] = 3
    """Number of NATS servers: 1, or at least 3."""
    volume_size: Annotated[str, Field(pattern=VOLUME_SIZE)] | None = None
    """Size of each replica's volume, from the default StorageClass. If unset, a restart loses pending messages."""
    restricted: bool = False
    """Run NATS as user 65532, as Pod Security `restricted` requires. Its volumes must be new or support `fsGroup`,
    which `hostPath` does not: otherwise delete their claims and the pods.
    """

    @model_validator(mode="after")
    def _reject_two_replicas(self) -> JetStream:
        if self.replicas == 2:
            raise ValueError("replicas is 2, which Argo Events refuses: expected 1, or at least 3")
        return self


class EventBus(ConfigSection):
    """An Argo Events EventBus."""

    name: Name = "default"
    """Name of the EventBus."""
    namespace: Name | None = None
    """Namespace of the EventBus, and so of the Sensor and the EventSource. Defaults to `argo.namespace`."""
    jetstream: JetStream | None = None
    """Generate a JetStream EventBus. Omit it to use an existing bus."""


def _expand_bus_name(value: object) -> object:
    """Read `eventBus: NAME` as `eventBus: {name: NAME}`."""
    return {"name": value} if isinstance(value, str) else value


class Events(ConfigSection):
    """The trigger, which starts runs through Argo Events."""

    enabled: bool = True
    """Generate the EventSource and Sensor that start a run when a control plane changes."""
    event_bus: Annotated[
        EventBus,
        BeforeValidator(_expand_bus_name, json_schema_input_type=Name | EventBus),
    ] = EventBus()
    """The EventBus. A plain name refers to an existing bus in `argo.namespace`."""


class Notification(ConfigSection):
    """The receiver of notifications."""

    receiver: Annotated[str, Field(pattern=NOTIFY_RECEIVER)]
    """Where to send notifications: `ntfy`, `slack`, `discord`, `webhook`, `alertmanager` or `nobody`."""
    secret: Name = "capi-rollout-notify"  # noqa: S105 - the name of a Secret
    """Name of a Secret in `argo.namespace`.

    Its `url` entry holds the notification URL, and its `key` entry holds the signing key for a `webhook` receiver.
    """


def _absent_if_empty(value: object) -> object:
    """Treat `notify: {}` and an empty `urlSecret` as unset, because early releases accepted them."""
    return None if value in ({}, {"urlSecret": None}) else value


class _Empty(ConfigSection):
    """An empty mapping, equivalent to omitting `notify`."""


OptionalNotification = Annotated[
    Notification | None, BeforeValidator(_absent_if_empty, json_schema_input_type=Notification | _Empty | None)
]
