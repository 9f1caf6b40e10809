"""Read a workflow controller's settings from its Deployment and ConfigMap, with the controller's own precedence."""

from dataclasses import dataclass

import yaml

from guards.kube.errors import Malformed
from guards.kube.fields import describe_object, get_str, get_str_dict
from guards.kube.ports import Object
from workflows.holding.deployments import find_container, read_env_var, read_flag

CONTROLLER_IMAGE = "workflow-controller"
_DEFAULT_CONFIG_MAP_NAME = "workflow-controller-configmap"
_TOP_LEVEL_HELM_VALUES = ("executor", "artifactRepository")  # Argo's Helm chart does not put these under `controller`
_TRUE_FLAG_VALUES = ("1", "t", "true")  # the spellings that Go accepts for a boolean flag, in lower case


@dataclass(frozen=True, slots=True)
class ArgoController:
    """The settings of one Argo Workflows controller. The methods raise Malformed if a setting cannot be parsed."""

    deployment: Object
    config_map: Object

    @property
    def instance_id(self) -> str:
        value = self.get_setting("instanceID")
        return "" if value is None else str(value)

    @property
    def watched_namespace(self) -> str:
        """The only namespace that the controller watches. Empty if it watches all."""
        return managed_namespace(self.deployment) or str(self.get_setting("namespace") or "")

    def get_env_var(self, name: str) -> str:
        container = find_container(self.deployment, CONTROLLER_IMAGE) or {}
        return read_env_var(self.deployment, container, name)

    def get_setting(self, name: str) -> object:
        """Return one top-level setting from the Argo controller's ConfigMap, or None.

        A setting can be its own key in the ConfigMap. Argo's Helm chart instead nests all settings under the single key
        `config`.
        """
        data = get_str_dict(self.config_map, "data")
        if "config" in data:
            nested = self._require_mapping("config", self._parse_yaml(data["config"]))
            return _get_ignoring_case(nested, name)
        value = _get_ignoring_case(data, name)
        return None if value is None else self._parse_yaml(str(value))

    def get_config_section(self, name: str) -> Object:
        """Return a setting that is a mapping; {} if it is absent."""
        return self._require_mapping(name, self.get_setting(name))

    def format_edit_command(self, path: str) -> str:
        """Return the command that edits the setting at `path`, with a comment that names its value in Argo's chart."""
        namespace, name = config_map_of(self.deployment)
        helm_value = path if path.startswith(_TOP_LEVEL_HELM_VALUES) else f"controller.{path}"
        comment = f"with Helm, edit the value {helm_value}"
        if "config" in get_str_dict(self.config_map, "data"):
            comment = f"inside the key config, because a second key crashes the controller; {comment}"
        return f"kubectl -n {namespace} edit configmap {name}  # {comment}"

    def _require_mapping(self, name: str, value: object) -> Object:
        if value is not None and not isinstance(value, dict):
            raise Malformed(describe_object(self.config_map), f"{name} is {type(value).__name__}, expected a mapping")
        return value or {}

    def _parse_yaml(self, value: str) -> object:
        try:
            return yaml.safe_load(value)
        except (yaml.YAMLError, ValueError, RecursionError) as error:
            raise Malformed(describe_object(self.config_map), "has a value that is not valid YAML") from error


def _get_ignoring_case(settings: Object, name: str) -> object:
    for key, value in settings.items():
        if str(key).lower() == name.lower():
            return value
    return None


def config_map_of(deployment: Object) -> tuple[str, str]:
    """Return the namespace and name of the Argo workflow controller's ConfigMap."""
    namespace = _controller_namespace(deployment)
    name = read_flag(deployment, "configmap", image=CONTROLLER_IMAGE) or _DEFAULT_CONFIG_MAP_NAME
    return namespace, name


def managed_namespace(deployment: Object) -> str:
    """Return the namespace to which the controller's flags restrict it, or "".

    Argo ignores --managed-namespace without --namespaced.
    """
    namespaced = read_flag(deployment, "namespaced", switch=True, image=CONTROLLER_IMAGE)
    if namespaced.lower() not in _TRUE_FLAG_VALUES:
        return ""
    from_flag = read_flag(deployment, "managed-namespace", image=CONTROLLER_IMAGE)
    return from_flag or _controller_namespace(deployment)


def _controller_namespace(deployment: Object) -> str:
    from_flag = read_flag(deployment, "namespace", image=CONTROLLER_IMAGE)
    return from_flag or get_str(deployment, "metadata", "namespace")
