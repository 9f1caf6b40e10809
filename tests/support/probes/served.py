"""Mixins that add machine templates and Secrets to the fake management clusters, which otherwise have none."""

import base64
from collections import Counter

from guards.kube.access import Kind, pluralize_kind
from guards.kube.errors import Forbidden, NotFound, NotServed
from guards.kube.ports import Object
from tests.support.hooks.argo import Hooked
from tests.support.rollouts.lab import Lab
from tests.support.rollouts.watched import WatchedRun

METAL, TALOS = "MetalMachineTemplate", "TalosConfigTemplate"


class ServesReferences:
    """A mixin that makes a fake management cluster serve machine templates and Secrets.

    Templates can only be listed, as the run's exported Role allows.
    """

    def __init__(self, *arguments, **options) -> None:
        self.templates: dict[tuple[str, str], Object] = {}
        """The spec of each served template, keyed by kind and name."""
        self.secrets: dict[tuple[str, str], dict[str, str]] = {}
        """The data of each served Secret, keyed by namespace and name."""
        self.denied: set[str] = set()
        """Template kinds and Secret names that the caller may not read."""
        self.unserved: set[str] = set()
        self.reads: Counter[str] = Counter()
        """The number of requests made: for templates keyed by kind, and for Secrets keyed as `get NAME` or `review
        NAME`.
        """
        super().__init__(*arguments, **options)

    def discovered(self, group: str, name: str) -> Kind:
        if name in self.unserved:
            raise NotServed(f"{name}: {group} is served without this kind")
        return super().discovered(group, name)

    def list(self, kind: Kind, namespace: str, labels: str, read):
        assert kind.name != "Secret", "Secrets are read by name only"
        if not kind.name.endswith("Template"):
            return super().list(kind, namespace, labels, read)
        self._count(kind.name)
        if kind.name in self.denied:
            raise Forbidden(f"{kind.resource} is forbidden: the caller cannot list {pluralize_kind(kind.name)}")
        found = {name: spec for (each, name), spec in self.templates.items() if each == kind.name}
        return [read(_object(kind, namespace, name, spec=spec)) for name, spec in found.items()]

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        if resource != "secrets":
            return super().allowed(verb, group, resource, namespace, name)
        self._count(f"review {name}")
        return verb == "get" and name not in self.denied

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        if kind.name != "Secret":
            return super().get(kind, namespace, name)
        self._count(f"get {name}")
        if name in self.denied:
            raise Forbidden(f'secrets "{name}" is forbidden')
        if (data := self.secrets.get((namespace, name))) is None:
            raise NotFound(f'secrets "{name}" not found')
        return _object(kind, namespace, name, data={k: base64.b64encode(v.encode()).decode() for k, v in data.items()})

    def _count(self, request: str) -> None:
        self.reads[request] += 1


def _object(kind: Kind, namespace: str, name: str, **content: Object) -> Object:
    metadata = {"name": name, "namespace": namespace, "uid": f"uid-{name}", "resourceVersion": "1", "generation": 1}
    version = "/".join(filter(None, (kind.group, kind.versions[0])))
    return {"apiVersion": version, "kind": kind.name, "metadata": metadata, **content}


class SimulatesReferences(ServesReferences):
    """A mixin for the simulated cluster that creates every template to which a pool change refers, except a change made
    with `misspell`.
    """

    def __init__(self, *changed: str, **options) -> None:
        super().__init__(*changed, **options)
        self._create_templates()

    def change_pool_spec(self, name: str, **spec) -> None:
        super().change_pool_spec(name, **spec)
        self._create_templates(spec)

    def misspell(self, pool: str, kind: str = METAL) -> None:
        """Point the pool at a template `typo`, which does not exist."""
        super().change_pool_spec(pool, **{"infrastructure" if kind == METAL else "config": "typo"})

    def create_template(self, name: str, kind: str = METAL) -> None:
        self.templates[kind, name] = {"template": {"spec": {}}}

    def delete_template(self, name: str, kind: str = METAL) -> None:
        del self.templates[kind, name]

    def _create_templates(self, spec: dict | None = None) -> None:
        named = [spec] if spec is not None else [_templates_of(pool) for pool in self.pools()]
        for each in named:
            for key, kind in (("infrastructure", METAL), ("config", TALOS)):
                if key in each:
                    self.create_template(each[key], kind)

    def _count(self, request: str) -> None:
        self._count_request()
        super()._count(request)


def _templates_of(pool) -> dict[str, str]:
    return {"infrastructure": pool.template.infrastructure, "config": pool.template.config}


class Probing(SimulatesReferences, Lab):
    """A simulated cluster whose runs have the `wait` step and check that referenced templates and Secrets exist."""

    def start(self, **parameters: str) -> WatchedRun:
        return super().start(kind=WatchedRun, **{"preconditions": "references"} | parameters)


class ProbingWithHooks(SimulatesReferences, Hooked):
    def start(self, **parameters: str):
        return super().start(**{"preconditions": "references"} | parameters)
