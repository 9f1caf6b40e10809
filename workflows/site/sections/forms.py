"""Value patterns for the config file, their descriptions for error messages, and the base class of its sections."""

import ast
import inspect
import re
import sys
from collections.abc import Iterable, Sequence
from functools import cache
from itertools import pairwise
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    GetJsonSchemaHandler,
    ValidationError,
    model_validator,
)
from pydantic.alias_generators import to_camel
from pydantic_core import InitErrorDetails

from guards.kube.capi.control_planes.registry import PROVIDERS
from guards.parameters import Notify
from guards.shared.check_specs import TENANT_PATTERN
from guards.shared.storage import Data, Disks, StorageKind


def _unanchored(pattern: str) -> str:
    """Return a pattern without its `^` and `$`, for use within another pattern."""
    return pattern.removeprefix("^").removesuffix("$")


def _one_of(words: Iterable[str]) -> str:
    return f"^({'|'.join(words)})$"


# The length bounds are Kubernetes' limits: 63 characters for a label, and 253 for an object's name.
DNS_LABEL = r"^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
KIND = r"^[A-Z][A-Za-z0-9]{0,62}$"
VERSION = r"^v[0-9]+\.[0-9]+(\.[0-9]+)?(-[a-z0-9.]+)?$"
TALOS_VERSION = r"^v[0-9]+(\.[0-9]+){1,2}(-[a-z0-9.]+)?$"
API_VERSION = r"^v[0-9]+((alpha|beta)[0-9]+)?$"
IMAGE_REPOSITORY = r"^[a-z0-9][a-z0-9.:-]*(/[a-z0-9._-]+)+$"
IMAGE_TAG = r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}$"
DIGEST = r"^sha256:[0-9a-f]{64}$"
IMAGE_REFERENCE = (
    rf"^[a-z0-9][a-z0-9._:/-]*(:{_unanchored(IMAGE_TAG)}|(:{_unanchored(IMAGE_TAG)})?@{_unanchored(DIGEST)})$"
)
BUS_VERSION = r"^[a-z0-9][a-z0-9.-]*$"
VOLUME_SIZE = r"^[0-9]+(Mi|Gi|Ti)$"
SOPS_FILE_NAME = r"^[A-Za-z0-9._-]+\.sops\.yaml$"
QUANTITY = r"^[0-9]+(\.[0-9]+)?(m|Ki|Mi|Gi)?$"
TOLERATION_OPERATOR = r"^(Exists|Equal)$"
TAINT_EFFECT = r"^(NoSchedule|PreferNoSchedule|NoExecute)$"
NOTIFY_RECEIVER = _one_of(Notify)
OBJECT_NAME = r"^[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$"
LABEL_VALUE = r"^[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$"
PROVIDER = _one_of(PROVIDERS)
USER_NAME = r"^[A-Za-z0-9][-A-Za-z0-9_.:@/#]{0,252}$"
BOOTLOADER = r"^(auto|dual-boot|grub|sd-boot)$"
NOT_BLANK = r"\S"
CHECKED_CLUSTER = r"^(workload|management)$"
GROUP_VERSION = f"^({_unanchored(OBJECT_NAME)}/)?{_unanchored(API_VERSION)}$"
RESOURCE_NAME = r"^[a-z][-a-z0-9]{0,62}$"
PYTHON_REFERENCE = r"^[^:]+\.py:[A-Za-z_][A-Za-z0-9_]*$"
STORAGE_KIND = _one_of(StorageKind)
DISKS_PATTERN = _one_of(Disks)
VOLUME_DATA = _one_of(Data)
DRIVER = r"^[A-Za-z0-9][-A-Za-z0-9_./]{0,252}$"
STORAGE_CLASS = f"^({_unanchored(OBJECT_NAME)})?$"

PATTERN_DESCRIPTIONS = {
    VOLUME_DATA: "external if the data lives outside the machines, or disposable if it may be lost",
    DRIVER: "one driver's whole name, like driver.longhorn.io or nfs",
    STORAGE_CLASS: 'the name of one StorageClass, or "" for the volumes without one',
    STORAGE_KIND: f"one of {', '.join(StorageKind)}",
    DISKS_PATTERN: (
        "wiped if a replacement erases the data disks or leaves them behind, or kept if they return with their data"
    ),
    PYTHON_REFERENCE: "FILE:ATTRIBUTE, such as hooks/rook.py:record",
    CHECKED_CLUSTER: "workload or management",
    GROUP_VERSION: "an API version like ceph.rook.io/v1 or v1",
    RESOURCE_NAME: "a resource name like cephclusters",
    TENANT_PATTERN: "a tenant ID of up to 150 letters, digits and !-_.*'(), or several joined with |",
    BOOTLOADER: "auto, dual-boot, grub or sd-boot",
    NOT_BLANK: "text that is not empty",
    PROVIDER: f"one of {', '.join(PROVIDERS)} (other: an unsupported control plane, such as RKE2)",
    USER_NAME: "a Kubernetes user name like system:serviceaccount:capi-system:capi-manager",
    DNS_LABEL: "up to 63 lowercase letters, digits and hyphens",
    LABEL_VALUE: "a label value: up to 63 letters, digits, hyphens, underscores and dots",
    KIND: "a kind like MetalMachine",
    VERSION: "a version like v1.36.1",
    TALOS_VERSION: "a Talos version that starts with v, like v1.10",
    API_VERSION: "a version like v1beta2",
    IMAGE_REPOSITORY: "an image like registry.example.org/capi-rollout/guards, without its tag",
    IMAGE_REFERENCE: "an image with a tag or a digest, like registry.example.org/python:3.13-alpine",
    IMAGE_TAG: "a tag like 0.1.0",
    DIGEST: "sha256: and 64 hexadecimal digits",
    BUS_VERSION: "a version like 2.10.29",
    VOLUME_SIZE: "a size like 1Gi",
    QUANTITY: "a quantity like 250m or 256Mi",
    TOLERATION_OPERATOR: "Exists or Equal",
    TAINT_EFFECT: "NoSchedule, PreferNoSchedule or NoExecute",
    NOTIFY_RECEIVER: f"one of {', '.join(Notify)}",
    OBJECT_NAME: "an object name: lowercase letters, digits, hyphens and dots",
    SOPS_FILE_NAME: "a file name that ends with .sops.yaml",
}
"""A description of the expected value for each validation regex, used in error messages."""

Name = Annotated[str, Field(pattern=DNS_LABEL)]
KindName = Annotated[str, Field(pattern=KIND)]
Provider = Annotated[str, Field(pattern=PROVIDER)]
Version = Annotated[str, Field(pattern=VERSION)]
TalosVersion = Annotated[str, Field(pattern=TALOS_VERSION)]

_T = TypeVar("_T")
if TYPE_CHECKING:  # a program may pass a list; `Sequence` would also admit a `str` for a list of strings
    Items = tuple[_T, ...] | list[_T]
else:
    Items = tuple[_T, ...]
"""The value of a key that is a list in the config file. It is always a tuple after validation."""

KeyPath = tuple[str | int, ...]
"""The keys and list indexes that lead to a value of the config file."""

_EXTENSION_PREFIX = "x-"
"""Prefix of keys that are ignored, as in Compose files: a place for YAML anchors."""


class _DeferredSignature:
    """Stands in for a model's signature, which pydantic sets only when it builds the model."""

    def __get__(self, instance: object, model: type[BaseModel]) -> inspect.Signature:
        if instance is not None:
            raise AttributeError("__signature__")
        model.model_rebuild(force=True)  # replaces this object
        return model.__signature__


class ConfigSection(BaseModel):
    """Base class of the config file's mappings.

    Unknown keys are rejected, and values are never coerced to another type.
    """

    model_config = ConfigDict(
        frozen=True,
        extra="forbid",
        strict=True,
        alias_generator=to_camel,
        populate_by_name=True,
        defer_build=True,  # only `Site` needs a validator, and not every command
    )

    @classmethod
    def __pydantic_init_subclass__(cls, **options: Any) -> None:
        """Let `help` and `inspect.signature` show the keys of a section that is not built yet."""
        super().__pydantic_init_subclass__(**options)
        if not cls.__pydantic_complete__:
            cls.__signature__ = _DeferredSignature()  # type: ignore[assignment]

    @model_validator(mode="before")
    @classmethod
    def _drop_extension_keys(cls, mapping: object) -> object:
        if not isinstance(mapping, dict):
            return mapping
        return {key: value for key, value in mapping.items() if not str(key).startswith(_EXTENSION_PREFIX)}

    @classmethod
    def __get_pydantic_json_schema__(cls, core_schema: Any, handler: GetJsonSchemaHandler) -> dict[str, Any]:
        """Allow the extension keys in the JSON schema too, with any value, and describe each key for editors."""
        schema = handler(core_schema)
        definition = handler.resolve_ref_schema(schema)
        definition["patternProperties"] = {f"^{_EXTENSION_PREFIX}": {}}
        # pydantic's `use_attribute_docstrings` would read the source at import, and so delay every command.
        for name, text in _field_docstrings(cls).items():
            for key in definition["properties"].keys() & {name, cls.model_fields[name].alias}:
                definition["properties"][key]["description"] = text
        return schema


def _field_docstrings(section: type[BaseModel]) -> dict[str, str]:
    """Return the docstring of each field that has one, including inherited fields."""
    docstrings: dict[str, str] = {}
    for base in reversed(section.__mro__):
        if base.__module__.startswith("workflows."):  # a program's own subclass may have no source
            docstrings |= _attribute_docstrings(base.__module__)[base.__name__]
    return {name: text for name, text in docstrings.items() if name in section.model_fields}


@cache
def _attribute_docstrings(module: str) -> dict[str, dict[str, str]]:
    """Return the docstrings of the attributes of a module's classes, by class and attribute."""
    docstrings: dict[str, dict[str, str]] = {}
    for node in ast.parse(inspect.getsource(sys.modules[module])).body:
        if isinstance(node, ast.ClassDef):
            docstrings[node.name] = {}
            for pair in pairwise(node.body):
                match pair:
                    case ast.AnnAssign(ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                        docstrings[node.name][name] = inspect.cleandoc(text)
    return docstrings


def make_validation_error(path: KeyPath, text: str, value: object = None) -> InitErrorDetails:
    """Return an error that pydantic reports as if the validator of the key at `path` had raised it."""
    return InitErrorDetails(type="value_error", loc=path, input=value, ctx={"error": ValueError(text)})


def raise_validation_errors(mistakes: Iterable[tuple[KeyPath, str]]) -> None:
    """Raise one ValidationError that lists all the mistakes, if there are any."""
    errors = [make_validation_error(path, text) for path, text in mistakes]
    if errors:
        raise ValidationError.from_exception_data("Site", errors)


def require_unique(key: str, names: Sequence[str]) -> None:
    duplicates = sorted({name for name in names if names.count(name) > 1})
    if duplicates:
        raise ValueError(f"{key}: {', '.join(duplicates)} listed more than once")


def empty_if_blank(value: object) -> object:
    """Read a key with nothing below it as an empty list. `init` writes such keys, for lines to be pasted under."""
    return () if value is None else value


def _require_unit(value: object) -> object:
    if re.fullmatch(r"[0-9]+(\.[0-9]+)?", str(value)):
        raise ValueError(f"{value} has no unit; write {value}s, {value}m or {value}h")
    return value


Duration = Annotated[str, BeforeValidator(_require_unit)]
