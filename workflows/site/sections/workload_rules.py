"""The `workloadRules` of a hook."""

import re
from collections.abc import Iterator
from typing import Annotated

from pydantic import AfterValidator, Field

from guards.shared.workload_access import AccessRule
from workflows.site.sections.forms import OBJECT_NAME, RESOURCE_NAME, ConfigSection, Items, Name

_KUBECONFIG_ADVICE = "If the hook needs that, mount a kubeconfig of your own"
_CREDENTIAL_RESOURCE = re.compile(r"secrets?|token(s|requests?|reviews?)?")


def _reject_wildcard(text: str) -> str:
    if "*" in text:
        raise ValueError(f"{text!r} is a wildcard; list what the hook needs")
    return text


def _validate_group(text: str) -> str:
    _reject_wildcard(text)
    if text and not re.fullmatch(OBJECT_NAME, text):
        raise ValueError(f'seen {text!r}, expected an API group like apps, without a version, or "" for the core group')
    return text


def _validate_resource(text: str) -> str:
    """Accept `RESOURCE` or `RESOURCE/SUBRESOURCE`, unless it gives access to credentials."""
    _reject_wildcard(text)
    parts = text.split("/")
    names = [part.lower().partition(".")[0] for part in parts]  # without the group, as in `deployments.apps`
    if any(_CREDENTIAL_RESOURCE.fullmatch(name) for name in names):
        raise ValueError(
            f"{text} is refused: Secrets and tokens give the rights of other accounts. {_KUBECONFIG_ADVICE}"
        )
    if len(parts) > 2 or not all(re.fullmatch(RESOURCE_NAME, part) for part in parts):
        raise ValueError(f"seen {text!r}, expected a resource like pods or deployments/scale")
    return text


def _validate_verb(text: str) -> str:
    _reject_wildcard(text)
    if text.lower().startswith(("bind", "escalate", "impersonate")):
        raise ValueError(f"{text} is refused: it gives the rights of other accounts. {_KUBECONFIG_ADVICE}")
    if not re.fullmatch(r"[a-z]+", text):
        raise ValueError(f"seen {text!r}, expected a verb like get, list or patch")
    return text


def _validate_name(text: str) -> str:
    if not text:
        raise ValueError("empty, expected the name of an object")
    return _reject_wildcard(text)


def _reject_empty(values: tuple[str, ...]) -> tuple[str, ...]:
    if not values:
        raise ValueError("empty, expected at least one")
    return values


_ApiGroup = Annotated[str, AfterValidator(_validate_group)]
_Resource = Annotated[str, AfterValidator(_validate_resource)]
_Verb = Annotated[str, AfterValidator(_validate_verb)]
_ObjectName = Annotated[str, AfterValidator(_validate_name)]


class WorkloadRule(ConfigSection):
    """An RBAC rule in the workload cluster. Wildcards, Secrets, tokens, `bind`, `escalate` and `impersonate` are
    refused.
    """

    api_groups: Annotated[Items[_ApiGroup], Field(strict=False), AfterValidator(_reject_empty)]
    """API groups, with `""` for the core group."""
    resources: Annotated[Items[_Resource], Field(strict=False), AfterValidator(_reject_empty)]
    """Plural resource names, such as `pods` or `deployments/scale`."""
    verbs: Annotated[Items[_Verb], Field(strict=False), AfterValidator(_reject_empty)]
    """Verbs, such as `get` or `patch`."""
    resource_names: Items[_ObjectName] = Field(default=(), strict=False)
    """Names of the only objects that the rule applies to."""
    namespace: Name | None = None
    """The only namespace that the rule applies to. If omitted, it applies to the whole cluster."""

    def grants(self) -> Iterator[AccessRule]:
        resources, verbs, names = tuple(self.resources), tuple(self.verbs), tuple(self.resource_names)
        for group in self.api_groups:
            yield AccessRule(group, resources, verbs, self.namespace or "", names)
