"""GET requests to LINSTOR's controller, through the API server's service proxy.

Responses hold DRBD's shared secrets and the passwords of drives. So the models below keep only the fields that a rule
needs, and no error quotes a response. The names of objects are the only text that reaches a message.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated

from pydantic import AliasPath, BaseModel, ConfigDict, Field, TypeAdapter, ValidationError

from guards.kube.api.client import Client
from guards.kube.api.exchange import ResponseTooLarge
from guards.kube.errors import Forbidden, KubeError, Malformed, Unreachable
from guards.shared.check_specs import LINSTOR_SERVICE

Name = Annotated[str, Field(pattern=r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,254}$")]
"""The name of an object. It is safe in a message and in a shell command."""
EVACUATION_ACTION = "linstor.csi.linbit.com/evacuation-action"


class _Row(BaseModel):
    """An object in a response of LINSTOR's REST API."""

    model_config = ConfigDict(frozen=True, strict=True, hide_input_in_errors=True)


class Properties(_Row):
    """The properties of the controller, a resource group or a resource definition. None if they are not set there."""

    balancing: str | None = Field(default=None, validation_alias="BalanceResourcesEnabled")
    balancing_interval: str | None = Field(default=None, validation_alias="BalanceResourcesInterval")
    balancing_grace: str | None = Field(default=None, validation_alias="BalanceResourcesGracePeriod")
    initial_sync: str | None = Field(default=None, validation_alias="DrbdOptions/ForceInitialSync")
    evacuation_action: str | None = Field(default=None, validation_alias=f"Aux/{EVACUATION_ACTION}")


class NodeRow(_Row):
    name: Name
    connection_status: str = ""
    flags: list[str] = []
    uname: str = Field("", validation_alias=AliasPath("props", "NodeUname"))
    autoplace_target: str = Field("", validation_alias=AliasPath("props", "AutoplaceTarget"))


class _Report(_Row):
    ret_code: int


class PoolRow(_Row):
    """A storage pool on one node. Its capacities are in KiB."""

    storage_pool_name: Name
    node_name: Name
    provider_kind: str
    total_capacity: int | None = None
    free_capacity: int | None = None
    reports: list[_Report] = []


class GroupRow(_Row):
    """A resource group, which sets how many replicas its volumes get, and in which storage pools."""

    name: Name
    props: Properties = Properties()
    place_count: int | None = Field(None, validation_alias=AliasPath("select_filter", "place_count"))
    pools: list[str] = Field([], validation_alias=AliasPath("select_filter", "storage_pool_list"))


class DefinitionRow(_Row):
    """A resource definition, which is LINSTOR's term for a volume."""

    name: Name
    resource_group_name: Name
    flags: list[str] = []
    props: Properties = Properties()


class _Volume(_Row):
    volume_number: int
    storage_pool_name: str = ""
    allocated_size_kib: int | None = None
    disk_state: str | None = Field(None, validation_alias=AliasPath("state", "disk_state"))


class _Connection(_Row):
    connected: bool = False
    message: str = ""
    """DRBD's connection state. It is only compared, and never printed."""


class ResourceRow(_Row):
    """A resource, which is LINSTOR's term for the replica of a volume on one node."""

    name: Name
    node_name: Name
    flags: list[str] = []
    create_timestamp: int | None = None
    volumes: list[_Volume] = []
    top_layer: str = Field(validation_alias=AliasPath("layer_object", "type"))
    connections: dict[str, _Connection] | None = Field(
        None, validation_alias=AliasPath("layer_object", "drbd", "connections")
    )


class SnapshotRow(_Row):
    name: Name
    resource_name: Name
    nodes: list[Name] = []
    flags: list[str] = []


@dataclass(frozen=True, slots=True, kw_only=True)
class Listing:
    """The objects of one controller."""

    nodes: list[NodeRow]
    pools: list[PoolRow]
    resources: list[ResourceRow]
    definitions: list[DefinitionRow]
    group_by_definition: Mapping[str, GroupRow | None]  # None if it was deleted between two requests
    controller_properties: Properties  # these apply unless a group or a definition overrides them


_NODES = TypeAdapter(list[NodeRow])
_POOLS = TypeAdapter(list[PoolRow])
_GROUPS = TypeAdapter(list[GroupRow])
_RESOURCES = TypeAdapter(list[ResourceRow])
_DEFINITIONS = TypeAdapter(list[DefinitionRow])
_PROPERTIES = TypeAdapter(Properties)


def read_listing(client: Client, namespace: str) -> Listing:
    """Return all of the controller's objects. Raises KubeError.

    The requests are not atomic. Each object is read before those that it refers to, so a volume that is created in
    between is either absent or complete.
    """
    resources = fetch_json(client, namespace, "view/resources", _RESOURCES)
    definitions = fetch_json(client, namespace, "resource-definitions", _DEFINITIONS)
    groups = {group.name: group for group in fetch_json(client, namespace, "resource-groups", _GROUPS)}
    return Listing(
        resources=resources,
        definitions=definitions,
        group_by_definition={definition.name: groups.get(definition.resource_group_name) for definition in definitions},
        controller_properties=fetch_json(client, namespace, "controller/properties", _PROPERTIES),
        pools=fetch_json(client, namespace, "view/storage-pools", _POOLS),
        nodes=fetch_json(client, namespace, "nodes", _NODES),
    )


def fetch_json[T](client: Client, namespace: str, path: str, schema: TypeAdapter[T]) -> T:
    """Return the parsed response to a GET of `/v1/PATH`. Raises KubeError."""
    path = f"/v1/{path}"
    try:
        return schema.validate_json(fetch(client, namespace, path))
    except ValidationError:
        request = describe_request(namespace, path)
        raise Malformed(request, "the response does not match version 1 of LINSTOR's API") from None


def fetch(client: Client, namespace: str, path: str) -> bytes:
    """Return the body of the response to a GET. Raises KubeError."""
    try:
        return client.get_raw(f"/api/v1/namespaces/{namespace}/services/{LINSTOR_SERVICE}/proxy{path}")
    except KubeError as error:
        raise _redact_error(error, describe_request(namespace, path), namespace) from None


def describe_request(namespace: str, path: str) -> str:
    return f"GET {path} of Service {namespace}/{LINSTOR_SERVICE}"


def _redact_error(error: KubeError, request: str, namespace: str) -> KubeError:
    """Return an error that keeps the HTTP status of `error`, but not the response's text, which may hold secrets."""
    if isinstance(error, ResponseTooLarge):
        return ResponseTooLarge(f"{request}: the response is too large; see docs/storage.md#linstor")

    match = re.search(r": HTTP (\d{3}):", str(error))
    status = match[1] if match else ""
    if status == "403":
        return Forbidden(f"{request}: HTTP 403: the account may not use the proxy of this Service")
    is_redirect = status.startswith("3")
    if status == "401" or is_redirect:
        unsupported = "a token, REST/disable-http-metrics, or TLS without Piraeus's apiTLS is not supported"
        return Unreachable(f"{request}: HTTP {status}: {unsupported}; see docs/storage.md#linstor")

    cause = f"HTTP {status}" if status else "no response"
    command = f"kubectl -n {namespace} get services,pods -l app.kubernetes.io/component=linstor-controller"
    return Unreachable(f"{request}: {cause}; in the workload cluster, run: {command}")
