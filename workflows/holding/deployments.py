"""Read a controller's release, flags, feature gates and ServiceAccount from its Deployment.

Whether the gate can hold a control plane depends on its provider's release, and on whether the provider acts as a
ServiceAccount. The same functions also read the settings of Argo's workflow controller.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import pairwise

from guards.kube.access import Kind
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
from guards.kube.errors import Malformed
from guards.kube.fields import describe_object, get_list, get_str, get_str_list
from guards.kube.ports import Object
from guards.shared.versions import Version, scan_version

SERVICE_ACCOUNT = Kind("ServiceAccount", "", "serviceaccounts", ("v1",))
DEPLOYMENT = Kind("Deployment", "apps", "deployments", ("v1",))
IN_PLACE_FEATURE = "InPlaceUpdates"
IN_PLACE_DRAIN_WARNING = (
    "Cluster API does not drain for an in-place update. Unless your extension does, PodDisruptionBudgets do not apply, "
    "and a database's primary stops without a switchover (docs/storage.md#in-place-updates)"
)


@dataclass(frozen=True, slots=True)
class ProviderController:
    """The controller of a control-plane provider."""

    name: str
    version: Version | None  # from the image tag; None if the tag has none, as with `latest`
    has_own_credentials: bool = False  # from --kubeconfig, so that the policy may take it for a person


def find_provider_deployments(adapter: Adapter, deployments: list[Object], namespace: str) -> list[Object]:
    """Return the Deployments of the provider that reconcile this namespace."""
    provider_deployments = []
    for deployment in deployments:
        if not find_container(deployment, adapter.image):
            continue
        watched_namespace = read_flag(deployment, "namespace", image=adapter.image)
        if not watched_namespace or watched_namespace == namespace:  # without the flag, it watches all namespaces
            provider_deployments.append(deployment)
    return provider_deployments


def read_controller(deployment: Object, adapter: Adapter) -> ProviderController:
    return ProviderController(
        name=describe_object(deployment),
        version=read_image_version(deployment, adapter.image),
        has_own_credentials=bool(read_flag(deployment, "kubeconfig", image=adapter.image)),
    )


def describe_unknown_credentials(adapter: Adapter, controllers: Iterable[ProviderController]) -> str:
    """Return the credentials that decide whether the gate holds the provider, if they are not known. Otherwise ""."""
    names = [controller.name for controller in controllers if controller.has_own_credentials]
    if not names or not isinstance(adapter.gate, DeleteGate):
        return ""
    return f"the --kubeconfig of {', '.join(names)}, which the gate holds only if it is a ServiceAccount's"


def find_container(deployment: Object, image: str) -> Object | None:
    """Return the container that runs this image, from any registry."""
    for container in get_list(deployment, "spec", "template", "spec", "containers"):
        # The pattern is [REGISTRY/]IMAGE[:TAG or @DIGEST].
        if re.fullmatch(rf"(.*/)?{image}([:@].*)?", get_str(container, "image")):
            return container
    return None


def read_flag(deployment: Object, name: str, *, switch: bool = False, image: str) -> str:
    """Return the value of the flag `--NAME` in the container that runs `image`, or "" if it is not set.

    A `switch` is a flag that needs no value, such as `--namespaced`. Argo also accepts each flag as an environment
    variable, so without `--managed-namespace`, for example, the value of ARGO_MANAGED_NAMESPACE is returned.
    """
    container = find_container(deployment, image) or {}
    arguments = [*get_str_list(container, "command"), *get_str_list(container, "args")]

    value = _find_flag_value(arguments, name, switch=switch)
    if value is None:
        env_name = "ARGO_" + name.upper().replace("-", "_")
        return read_env_var(deployment, container, env_name)
    return _expand_env_references(value, deployment, container)


def _find_flag_value(arguments: list[str], name: str, *, switch: bool) -> str | None:
    """Return the value of the last `--NAME=VALUE` or `--NAME VALUE`, or None if the flag is absent."""
    spellings = {f"--{name}"}
    if name == "namespace":
        spellings.add("-n")  # the short form of --namespace

    value = None
    padded_arguments = [*arguments, ""]  # so that the last argument has a next one too
    for argument, next_argument in pairwise(padded_arguments):
        flag, equals_sign, attached_value = argument.partition("=")
        if flag not in spellings:
            continue
        if equals_sign:
            value = attached_value
        elif switch:
            value = "true"
        else:
            value = next_argument
    return value


def _expand_env_references(value: str, deployment: Object, container: Object) -> str:
    """Replace each `$(NAME)` with that variable's value. Like the kubelet, leave an unknown one as it is."""

    def expand(reference: re.Match[str]) -> str:
        return read_env_var(deployment, container, reference["name"]) or reference.group()

    return re.sub(r"\$\((?P<name>\w+)\)", expand, value)


def read_env_var(deployment: Object, container: Object, name: str) -> str:
    """Return the value of a container's environment variable, or "" if it is not set.

    Raises Malformed if the value is not in the Deployment itself, but comes from a ConfigMap or a Secret, for example.
    """
    entry: Object = {}
    for definition in get_list(container, "env"):
        if get_str(definition, "name") == name:
            entry = definition  # if a variable is defined twice, the last definition wins

    if get_str(entry, "valueFrom", "fieldRef", "fieldPath") == "metadata.namespace":
        return get_str(deployment, "metadata", "namespace")
    if "valueFrom" in entry:
        raise Malformed(describe_object(deployment), f"takes {name} from another object, which is not read")
    return get_str(entry, "value")


def read_service_account(deployment: Object) -> str:
    """Return the ServiceAccount of the Deployment's pods as NAMESPACE/NAME."""
    name = get_str(deployment, "spec", "template", "spec", "serviceAccountName") or "default"
    return f"{get_str(deployment, 'metadata', 'namespace')}/{name}"


def read_image_version(deployment: Object, image: str) -> Version | None:
    container = find_container(deployment, image) or {}
    return parse_image_version(get_str(container, "image"))


def parse_image_version(reference: str) -> Version | None:
    """Return 1.2.3 for an image such as `example.org/manager:v1.2.3`, or None if its tag is no version."""
    tag = re.search(r":v?\d+\.\d+\.\d+", reference)
    return scan_version(tag[0]) if tag else None


def has_feature_gate(deployment: Object, feature: str) -> bool:
    """Return whether the Deployment enables this feature gate. All gates of interest are off by default."""
    arguments: list[str] = []
    for container in get_list(deployment, "spec", "template", "spec", "containers"):
        arguments += get_str_list(container, "args")
    return re.search(rf"--feature-gates[= ]\S*\b{feature}=true", " ".join(arguments)) is not None
