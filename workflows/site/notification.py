"""The `notify` section of the config file. Attribute docstrings become the schema and the reference page."""

from typing import Annotated

from pydantic import BeforeValidator, Field

from workflows.site.forms import NOTIFY_RECEIVER, ConfigSection, Name


class Notification(ConfigSection):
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
