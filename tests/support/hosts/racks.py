"""Builders of Sidero Metal and Metal3 test objects for a cluster with a control plane and one worker pool."""

from collections.abc import Mapping

from guards.kube.access import CAPI_GROUP, INFRA_GROUP
from guards.kube.ports import Object

CP, WORKERS = "homelab-cp", "homelab-workers"
OLD, NEW = "metal-1", {CP: "cp-2", WORKERS: "workers-2"}
PASSWORD = "planted-bmc-password"
NOW = "2026-01-01T00:00:00Z"


class Rack:
    """A set of test objects for one bare-metal provider, in which hosts `cp-N` and `w-N` run the machines of each pool.

    An object with the key `deleting` stands for one that is being deleted.
    """

    machine_kind: str
    version: str
    """The API version to use for those kinds of the bare-metal provider that exist in two versions."""

    def __init__(self, version: str, namespace: str, machines: Mapping[str, tuple[str, str, str]]) -> None:
        """Create the templates, hosts and infrastructure machines.

        `machines` maps each host name to (pool, Machine name, infrastructure machine name).
        """
        self.version, self.namespace = version, namespace
        self.objects: list[Object] = []
        self.hosts: dict[str, Object] = {}
        self.machines: dict[str, Object] = {}
        self.templates = {name: self._template(name) for name in (OLD, *NEW.values())}
        self.new_cp, self.new_workers = (self.templates[NEW[pool]]["spec"]["template"]["spec"] for pool in NEW)
        for host, (pool, owner, name) in machines.items():
            self.machines[host] = self.machine(name, pool, owner=owner)
            self.host(host, self.machines[host])

    def add(self, api: str, kind: str, name: str, namespace: str = "", **body: object) -> Object:
        head = {"name": name, "labels": {}, "annotations": {}} | ({"namespace": namespace} if namespace else {})
        self.objects.append({"apiVersion": api, "kind": kind, "metadata": head, **body})
        return self.objects[-1]

    def machine(self, name: str, pool: str = "other", namespace: str = "", owner: str = "", **spec: object) -> Object:
        """Add and return an infrastructure machine, which counts as waiting for a host until a host refers to it."""
        item = self.add(self._api, self.machine_kind, name, namespace or self.namespace, spec=self._spec() | spec)
        item["metadata"] |= {
            "ownerReferences": [
                {"apiVersion": f"{CAPI_GROUP}/v1beta2", "kind": "Machine", "name": owner or name, "uid": "u"}
            ],
            "annotations": {
                f"{CAPI_GROUP}/cloned-from-name": OLD,
                f"{CAPI_GROUP}/cloned-from-groupkind": f"{self.machine_kind}Template.{INFRA_GROUP}",
            },
            "labels": {
                f"{CAPI_GROUP}/cluster-name": "homelab" if pool in NEW else "other",
                f"{CAPI_GROUP}/{'control-plane' if pool == CP else 'deployment'}-name": pool,
            },
        }
        return item

    def host(self, name: str, holder: Object | None = None) -> Object:
        raise NotImplementedError

    def _spec(self) -> Object:
        raise NotImplementedError

    @property
    def _api(self) -> str:
        return f"{INFRA_GROUP}/{self.version}"

    def _template(self, name: str) -> Object:
        spec = {"template": {"spec": self._spec()}}
        return self.add(self._api, f"{self.machine_kind}Template", name, self.namespace, spec=spec)

    def _reference(self, holder: Object) -> Object:
        return {"kind": self.machine_kind, **{key: holder["metadata"][key] for key in ("namespace", "name")}}


class Sidero(Rack):
    machine_kind = "MetalMachine"
    _api = f"{INFRA_GROUP}/v1alpha3"

    def __init__(self, version: str, namespace: str, machines: Mapping[str, tuple[str, str, str]]) -> None:
        self.any: Object = {"serversInUse": [], "serversAvailable": []}
        self.bindings: dict[str, Object] = {}
        super().__init__(version, namespace, machines)
        self.add(f"metal.sidero.dev/{version}", "ServerClass", "any", spec={}, status=self.any)

    def host(self, name: str, holder: Object | None = None) -> Object:
        spec = {"accepted": True, "bmc": {"endpoint": "bmc.invalid", "user": "admin", "pass": PASSWORD}}
        status = {"ready": True, "inUse": bool(holder), "isClean": not holder, "power": "on" if holder else "off"}
        self.hosts[name] = self.add(f"metal.sidero.dev/{self.version}", "Server", name, spec=spec, status=status)
        self.any["serversInUse" if holder else "serversAvailable"].append(name)
        if holder:
            holder["spec"] |= {"serverRef": {"kind": "Server", "name": name}, "providerID": f"sidero://{name}"}
            spec = {"metalMachineRef": self._reference(holder)}
            self.bindings[name] = self.add(self._api, "ServerBinding", name, spec=spec)
        return self.hosts[name]

    def server_class(self, name: str, *members: str) -> Object:
        """Add a ServerClass, and return a reference to it."""
        status = {key: [each for each in listed if each in members] for key, listed in self.any.items()}
        self.add(f"metal.sidero.dev/{self.version}", "ServerClass", name, spec={}, status=status)
        return {"kind": "ServerClass", "name": name}

    def _spec(self) -> Object:
        return {"serverClassRef": {"kind": "ServerClass", "name": "any"}}


class Metal3(Rack):
    machine_kind = "Metal3Machine"

    def host(self, name: str, holder: Object | None = None) -> Object:
        spec: Object = {"online": True, "bmc": {"address": "ipmi://bmc.invalid", "credentialsName": "bmc"}}
        status = {"errorCount": 0, "errorMessage": "", "operationalStatus": "OK", "poweredOn": True}
        status["provisioning"] = {"ID": name, "state": "provisioned" if holder else "available"}
        if holder:
            spec["consumerRef"] = self._reference(holder)
            holder["spec"]["providerID"] = f"metal3://{self.namespace}/{name}/{holder['metadata']['name']}"
        self.hosts[name] = self.add(
            "metal3.io/v1alpha1", "BareMetalHost", name, self.namespace, spec=spec, status=status
        )
        self.hosts[name]["metadata"]["labels"] |= {"rack": "a", "cores": "8"}
        return self.hosts[name]

    def _spec(self) -> Object:
        return {"image": {"url": "http://images.invalid/os.raw", "checksum": "http://images.invalid/os.sha256"}}
