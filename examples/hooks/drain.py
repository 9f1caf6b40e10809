"""Move applications off a Talos control-plane Node, which its provider usually deletes without a drain.

Put these hooks under the cluster's `controlPlane`, beside its `name`, and run `capi-rollout install` again:

    hooks:
      beforeMachine:
        - name: drain
          python: hooks/drain.py:drain
          workloadRules:
            - {apiGroups: [""], resources: [nodes], verbs: [list, patch]}
            - {apiGroups: [""], resources: [pods, persistentvolumes], verbs: [list]}
            - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
      afterRollout:
        - name: drain
          python: hooks/drain.py:uncordon
          workloadRules:
            - {apiGroups: [""], resources: [nodes], verbs: [list, patch]}

The hook cordons the Node, waits until CloudNativePG has moved its primaries, and evicts the pods. It respects
PodDisruptionBudgets. It skips a Node that is not Ready, and never lifts a cordon that it found in place.

The drain is partial, because every check must still pass afterwards. These pods stay, and still stop abruptly:

- DaemonSet pods, static pods, pods without a controller, and the pods of the run.
- Ceph daemons, CloudNativePG instances, and pods whose PersistentVolume has a node affinity or a host path.
- Pods in `keep_namespaces`. To replace that list, set `with: {keep_namespaces: "storage,vault"}`.
- Pods with the label `cluster.x-k8s.io/drain: skip`. Set it on an application that has a check but fits on no
  other Node.

After `seconds`, the hook uncordons the Node and fails. Give it as a plain number, below the hook's `timeout` of 10m.
After Argo's Terminate, the Node can stay cordoned until the next rollout.

The hook has not been tested on real Talos nodes, or with a real CloudNativePG.
"""

from hera.workflows import script


@script()
def drain(  # noqa: C901 - only this function is exported, so it contains its helpers
    node: str, run: str, seconds: str = "480", keep_namespaces: str = "rook-ceph,longhorn-system,piraeus-datastore"
) -> None:
    import signal
    import ssl
    import sys
    import time
    from http import HTTPStatus

    from kubernetes import client, config
    from kubernetes.client import V1Node, V1Pod
    from urllib3.util import create_urllib3_context

    annotation = "capi-rollout/cordoned-by"
    drain_label = "cluster.x-k8s.io/drain"
    kept_namespaces = keep_namespaces.replace(",", " ").split()
    deadline = time.monotonic() + float(seconds)
    api = client.CoreV1Api(config.new_client_from_config())
    # Accept the certificates that kubectl accepts. By default, Python rejects a CA without keyUsage.
    tls = api.api_client.rest_client.pool_manager.connection_pool_kw
    tls["ssl_context"] = create_urllib3_context(cert_reqs=tls["cert_reqs"], verify_flags=ssl.VERIFY_X509_PARTIAL_CHAIN)

    def log(text: str) -> None:
        print(text, file=sys.stderr)  # standard output would be stored as the hook's result

    def name_of(pod: V1Pod) -> str:
        return f"{pod.metadata.namespace}/{pod.metadata.name}"

    def label_of(pod: V1Pod, key: str) -> str:
        return (pod.metadata.labels or {}).get(key, "")

    def is_ready(target: V1Node) -> bool:
        conditions = target.status.conditions or []
        return any(condition.type == "Ready" and condition.status == "True" for condition in conditions)

    def cordon(target: V1Node) -> None:
        # With the version, the patch fails if somebody else has cordoned the Node since it was read.
        metadata = {"annotations": {annotation: run}, "resourceVersion": target.metadata.resource_version}
        api.patch_node(node, {"metadata": metadata, "spec": {"unschedulable": True}}, _request_timeout=20)

    def undo_cordons(except_on: str = "") -> None:
        patch = {"metadata": {"annotations": {annotation: None}}, "spec": {"unschedulable": None}}
        for candidate in api.list_node(_request_timeout=20).items:
            if annotation in (candidate.metadata.annotations or {}) and candidate.metadata.name != except_on:
                api.patch_node(candidate.metadata.name, patch, _request_timeout=20)
                log(f"uncordoned Node {candidate.metadata.name}")

    def unfinished_pods(**selector: str) -> list[V1Pod]:
        pods = api.list_pod_for_all_namespaces(**selector, _request_timeout=20).items
        return [pod for pod in pods if pod.status.phase not in ("Succeeded", "Failed")]

    def pods_on_node() -> list[V1Pod]:
        return unfinished_pods(field_selector=f"spec.nodeName={node}")

    def pause_or_fail(obstacles: list[str]) -> None:
        if time.monotonic() >= deadline:
            sys.exit(
                f"Node {node} is not drained after {seconds} s: {'; '.join(obstacles)}. "
                f"Next: let these pods move, or label them {drain_label}=skip to let them stop with the Node"
            )
        time.sleep(3)

    def awaits_switchover(pod: V1Pod) -> bool:
        """Return whether the pod is a CloudNativePG primary that has a replica on another Node."""
        if label_of(pod, "cnpg.io/instanceRole") != "primary" or label_of(pod, drain_label) == "skip":
            return False
        instances_elsewhere = unfinished_pods(
            field_selector=f"metadata.namespace={pod.metadata.namespace},spec.nodeName!={node}",
            label_selector=f"cnpg.io/cluster={label_of(pod, 'cnpg.io/cluster')},cnpg.io/podRole=instance",
        )
        return bool(instances_elsewhere)

    def wait_for_switchovers() -> None:
        while primaries := [pod for pod in pods_on_node() if awaits_switchover(pod)]:
            pause_or_fail([f"{name_of(pod)} is still a primary" for pod in primaries])

    def read_local_claims() -> set[tuple[str, str]]:
        claims = set()
        for volume in api.list_persistent_volume(_request_timeout=20).items:
            if volume.spec.claim_ref and (volume.spec.node_affinity or volume.spec.host_path):
                claims.add((volume.spec.claim_ref.namespace, volume.spec.claim_ref.name))
        return claims

    def reason_to_keep(pod: V1Pod, local_claims: set[tuple[str, str]]) -> str | None:
        controllers = [owner.kind for owner in pod.metadata.owner_references or [] if owner.controller]
        if not controllers:
            return "nothing would recreate it"
        if controllers[0] in ("DaemonSet", "Node"):  # the Node owns its static pods
            return "it belongs to this Node"
        if label_of(pod, "workflows.argoproj.io/workflow") == run:
            return "it belongs to this run"
        if pod.metadata.namespace in kept_namespaces or label_of(pod, drain_label) == "skip":
            return "it is excluded"
        if label_of(pod, "ceph_daemon_type") or label_of(pod, "cnpg.io/instanceName"):
            return "it holds a copy of data"
        for volume in pod.spec.volumes or []:
            claim = volume.persistent_volume_claim
            if claim and (pod.metadata.namespace, claim.claim_name) in local_claims:
                return "it has a local volume"
        return None

    def evict(pod: V1Pod) -> str:
        """Ask the pod to leave, and return why it has not left yet."""
        if pod.metadata.deletion_timestamp:
            return "is still terminating"
        if label_of(pod, drain_label) == "wait-completed":
            return "has not completed"
        # A StatefulSet's next pod has the same name, and must not be evicted from its new Node.
        options = {"preconditions": {"uid": pod.metadata.uid}}
        name, namespace = pod.metadata.name, pod.metadata.namespace
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}, "deleteOptions": options}
        try:
            api.create_namespaced_pod_eviction(name, namespace, eviction, _request_timeout=20)
            log(f"evicted {name_of(pod)}")
        except client.ApiException as error:
            if error.status == HTTPStatus.TOO_MANY_REQUESTS:
                return "may not be evicted, probably because of a PodDisruptionBudget"
            if error.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
                return f"could not be evicted: {error.status} {error.body}"
        return "is still terminating"

    def move_pods() -> None:
        # The pods are chosen once, because one that tolerates the cordon could return after every eviction.
        local_claims = read_local_claims()
        leaving = set()
        for pod in pods_on_node():
            if reason := reason_to_keep(pod, local_claims):
                log(f"kept {name_of(pod)}: {reason}")
            else:
                leaving.add(pod.metadata.uid)
        # Their successors need not become Ready: the other Nodes may lack the room.
        while remaining := [pod for pod in pods_on_node() if pod.metadata.uid in leaving]:
            pause_or_fail([f"{name_of(pod)} {evict(pod)}" for pod in remaining])

    undo_cordons(except_on=node)  # a terminated run skips `uncordon`, and the provider can choose another machine
    nodes = {candidate.metadata.name: candidate for candidate in api.list_node(_request_timeout=20).items}
    if node not in nodes or not is_ready(nodes[node]):
        log("the machine has no Ready Node, so its pods cannot be drained")
        return

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(f"the drain of Node {node} was stopped"))
    try:
        if not nodes[node].spec.unschedulable:
            cordon(nodes[node])
        wait_for_switchovers()
        move_pods()
    except BaseException:
        undo_cordons()
        raise


@script()
def uncordon() -> None:
    import ssl

    from kubernetes import client, config
    from urllib3.util import create_urllib3_context

    annotation = "capi-rollout/cordoned-by"
    patch = {"metadata": {"annotations": {annotation: None}}, "spec": {"unschedulable": None}}
    api = client.CoreV1Api(config.new_client_from_config())
    # Accept the certificates that kubectl accepts. By default, Python rejects a CA without keyUsage.
    tls = api.api_client.rest_client.pool_manager.connection_pool_kw
    tls["ssl_context"] = create_urllib3_context(cert_reqs=tls["cert_reqs"], verify_flags=ssl.VERIFY_X509_PARTIAL_CHAIN)
    for node in api.list_node(_request_timeout=20).items:
        if annotation in (node.metadata.annotations or {}):
            api.patch_node(node.metadata.name, patch, _request_timeout=20)
            print(f"uncordoned Node {node.metadata.name}")
