"""Render Machines, with their TalosConfigs and MetalMachines."""

from guards.simulator.conditions import provider_id, readiness_gates
from guards.simulator.records import HealthCheckRecord, MachineRecord, ObjectRecord, PoolRecord, Template
from guards.simulator.wire.objects import (
    INFRASTRUCTURE_GROUP,
    Object,
    build_object,
    format_timestamp,
    object_reference,
    render_conditions,
    v1beta1_condition,
)

TALOS_VERSION = "v1.12.0"  # of every simulated machine
FAKE_ADMIN_CREDENTIAL = "SIMULATED-ADMIN-CREDENTIAL"
"""Placeholder for the admin talosconfig that the Talos bootstrap provider writes into a TalosConfig's status.

Code that reads the object must never print or store it.
"""


def render_machine(record: MachineRecord, capi: str, namespace: str) -> Object:
    return build_object(record, capi, namespace, _machine_spec(record, capi, namespace), _machine_status(record, capi))


def template_spec(template: Template, bootstrap: str, cluster: str, capi: str, namespace: str) -> Object:
    """Render the spec.template.spec of a MachineDeployment or MachineSet. `bootstrap` is a kind, like TalosConfig."""
    return {
        "clusterName": cluster,
        "version": template.version,
        "bootstrap": {"configRef": object_reference(f"{bootstrap}Template", template.config, capi, namespace)},
        "infrastructureRef": object_reference("MetalMachineTemplate", template.infrastructure, capi, namespace),
    }


def _machine_spec(record: MachineRecord, capi: str, namespace: str) -> Object:
    bootstrap: Object = {
        "configRef": object_reference(record.bootstrap_config.kind, record.bootstrap_config.name, capi, namespace)
    }
    if record.bootstrap_ready:
        bootstrap["dataSecretName"] = f"{record.name}-bootstrap-data"
    spec: Object = {
        "clusterName": record.labels["cluster.x-k8s.io/cluster-name"],
        "version": record.template.version,
        "bootstrap": bootstrap,
        "infrastructureRef": object_reference("MetalMachine", record.infrastructure.name, capi, namespace),
    }
    if record.node_seen:
        spec["providerID"] = provider_id(record)
    if gates := readiness_gates(record):
        spec["readinessGates"] = [{"conditionType": type_} for type_ in gates]
    return spec


def _machine_status(record: MachineRecord, capi: str) -> Object:
    """Return the Machine's status, which is empty until the Machine controller has first written conditions."""
    if not record.conditions:
        return {}
    v1beta2_conditions = render_conditions(record.conditions, record.observed_generation)
    status: Object = {"observedGeneration": record.observed_generation, "phase": _phase(record)}
    if status["phase"] == "Running" and record.node_seen_at:
        status["lastUpdated"] = format_timestamp(record.node_seen_at)

    if capi == "v1beta2":
        status["initialization"] = {
            "bootstrapDataSecretCreated": record.bootstrap_ready,
            "infrastructureProvisioned": record.infrastructure_ready,
        }
        status["conditions"] = v1beta2_conditions
        status["deprecated"] = {"v1beta1": {"conditions": _v1beta1_conditions(record)}}
    else:
        status["bootstrapReady"] = record.bootstrap_ready
        status["infrastructureReady"] = record.infrastructure_ready
        status["conditions"] = _v1beta1_conditions(record)
        status["v1beta2"] = {"conditions": v1beta2_conditions}
    status |= _node_status(record, capi) | _addresses(record)

    deletion = {}
    if record.drain_started_at:
        deletion["nodeDrainStartTime"] = format_timestamp(record.drain_started_at)
    if record.hook_wait_started_at:
        deletion["waitForPreTerminateHookStartTime"] = format_timestamp(record.hook_wait_started_at)
    if deletion:
        status["deletion"] = deletion
    return status


def _phase(record: MachineRecord) -> str:
    if record.deleted is not None:
        return "Deleting"
    if record.node_seen:
        return "Updating" if record.updating_reason else "Running"
    if record.infrastructure_ready:
        return "Provisioned"
    return "Provisioning" if record.bootstrap_ready else "Pending"


def _v1beta1_conditions(record: MachineRecord) -> list[Object]:
    """In v1beta1, Ready stays True when the Node fails or the Machine is deleting, so parsers must not rely on it."""
    bootstrap = record.conditions["BootstrapConfigReady"]
    infrastructure = record.conditions["InfrastructureReady"]
    node_healthy = record.conditions["NodeHealthy"]
    is_ready = record.bootstrap_ready and record.infrastructure_ready
    ready_since = max(bootstrap.last_transition_at, infrastructure.last_transition_at)
    ready = v1beta1_condition("Ready", "True" if is_ready else "False", ready_since, reason="Waiting")
    return [
        v1beta1_condition("BootstrapReady", bootstrap.status, bootstrap.last_transition_at, "WaitingForDataSecret"),
        v1beta1_condition(
            "InfrastructureReady", infrastructure.status, infrastructure.last_transition_at, "WaitingForInfrastructure"
        ),
        v1beta1_condition(
            "NodeHealthy",
            node_healthy.status,
            node_healthy.last_transition_at,
            "NodeProvisioning",
            node_healthy.message,
        ),
        ready,
    ]


def _node_status(record: MachineRecord, capi: str) -> Object:
    """Return `nodeRef` and `nodeInfo`, once Cluster API has seen the Node."""
    if not record.node_seen or record.node is None:
        return {}
    node_ref: Object = {"name": record.node_seen}
    if capi != "v1beta2":
        node_ref |= {"apiVersion": "v1", "kind": "Node", "uid": record.node.boot_id}

    is_talos = record.bootstrap_config.kind == "TalosConfig"
    return {
        "nodeRef": node_ref,
        "nodeInfo": {
            "architecture": "amd64",
            "bootID": record.node.boot_id,
            "containerRuntimeVersion": "containerd://2.1.4",
            "kernelVersion": "6.12.43-talos" if is_talos else "6.12.43",
            "kubeProxyVersion": "",
            "kubeletVersion": record.old_kubelet_version or record.template.version,
            "machineID": record.uid.replace("-", ""),
            "operatingSystem": "linux",
            "osImage": f"Talos ({TALOS_VERSION})" if is_talos else "Debian GNU/Linux 13 (trixie)",
            "systemUUID": record.infrastructure.uid,
        },
    }


def _addresses(record: MachineRecord) -> Object:
    """Return status.addresses, which the infrastructure provides long before there is a Node."""
    if not record.infrastructure_ready:
        return {}
    ips = [*record.virtual_ips, record.address]  # any virtual IPs, then the machine's own
    addresses = [{"type": "InternalIP", "address": ip} for ip in ips]
    if record.node_seen:
        addresses.append({"type": "Hostname", "address": record.node_seen})
    return {"addresses": addresses}


def render_infrastructure_machine(record: ObjectRecord, capi: str, namespace: str) -> Object:
    machine = record.owner
    assert isinstance(machine, MachineRecord)
    spec = {"serverClassRef": {"kind": "ServerClass", "name": "any"}}
    body = build_object(record, capi, namespace, spec, status={})
    body["metadata"]["annotations"] = {
        "cluster.x-k8s.io/cloned-from-name": machine.template.infrastructure,
        "cluster.x-k8s.io/cloned-from-groupkind": f"MetalMachineTemplate.{INFRASTRUCTURE_GROUP}",
    }
    if machine.infrastructure_ready:
        body["spec"]["providerID"] = provider_id(machine)
        body["status"] = {"ready": True}
    return body


def render_talos_config(record: ObjectRecord, capi: str, namespace: str) -> Object:
    machine = record.owner
    assert isinstance(machine, MachineRecord)
    status: Object = {"ready": False}
    if machine.bootstrap_ready:
        status = {
            "ready": True,
            "dataSecretName": f"{machine.name}-bootstrap-data",
            "talosConfig": FAKE_ADMIN_CREDENTIAL,
        }
    return build_object(record, capi, namespace, talos_spec(machine.pool, machine.template.config), status)


def talos_spec(pool: PoolRecord, revision: str) -> Object:
    """Return a TalosConfig spec. `revision` goes into a patch, so that each revision gives a different spec."""
    return {
        "generateType": "controlplane" if pool.scope == "control-plane" else "worker",
        "talosVersion": "v1.12",
        "strategicPatches": [f"machine:\n  nodeAnnotations:\n    revision: {revision}\n"],
    }


def render_health_check(record: HealthCheckRecord, capi: str, namespace: str) -> Object:
    spec: Object = {
        "clusterName": record.labels["cluster.x-k8s.io/cluster-name"],
        "selector": {"matchLabels": record.selector},
    }
    timeout, startup_timeout = round(record.unhealthy_seconds), round(record.startup_seconds)
    conditions = [{"type": "Ready", "status": status} for status in ("False", "Unknown")]
    if capi == "v1beta2":
        spec["checks"] = {
            "nodeStartupTimeoutSeconds": startup_timeout,
            "unhealthyNodeConditions": [condition | {"timeoutSeconds": timeout} for condition in conditions],
        }
    else:
        spec["nodeStartupTimeout"] = f"{startup_timeout}s"
        spec["unhealthyConditions"] = [condition | {"timeout": f"{timeout}s"} for condition in conditions]
    return build_object(record, capi, namespace, spec, {})
