"""A workload cluster on the simulated machines: controllers, a scheduler, drains, kubelets and the node test.

Pods are placed when a Node or a workload changes. Containers are played, and objects rendered, only when somebody
looks. The node test prints all the time, and has done so for an hour before the simulation. Times are seconds
of the simulation.
"""

import math
from bisect import bisect_left
from dataclasses import dataclass, field
from datetime import timedelta
from urllib.parse import parse_qs, urlsplit

from guards.kube.errors import NotFound, Unreachable
from guards.shared import node_test
from tests.support.rollouts.kubelets import lease

HOSTNAME, SERVER, POOL = "kubernetes.io/hostname", "example.org/server", "example.org/pool"
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
COMPONENTS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
LONG_AGO = -86400.0
PULL_SECONDS, ORPHAN_SECONDS, EVICTION_SECONDS, PRINT_SECONDS = 6, 50, 300, 15
LOG_SECONDS = 3600
DETAILS = {"pass": "ok", "fail": "timed out", "skip": "no other Node"}


def everywhere(_):
    return True


def nowhere(_):
    return False


def is_upgraded(host):
    return host.is_upgraded


def on_upgraded_nodes(pod):
    return pod.host.is_upgraded


class Host:
    """One Node, from its registration on."""

    def __init__(self, machine, joined):
        self.machine, self.name, self.joined = machine, machine.node.name, joined
        self.is_control_plane = machine.pool.scope == "control-plane"
        self.is_upgraded = machine.template.config == f"{machine.pool.name}-2"
        """Whether it is from its pool's first commit, and so neither from a revert nor from a correction."""
        self.labels = {HOSTNAME: self.name, SERVER: machine.address, POOL: machine.pool.name}
        self.labels |= {CONTROL_PLANE: ""} if self.is_control_plane else {}
        self.offline_at = self.unknown_at = self.gone_at = math.inf

    @property
    def is_ready(self):
        return self.machine.node.status == "True"

    @property
    def is_cordoned(self):
        return self.machine.drain_started_at is not None


@dataclass(eq=False)
class Pod:
    workload: Workload
    name: str
    created: float
    revision: int
    host: Host | None = None
    bound: float = math.inf
    start: float = math.inf
    """When the current container started, or when the next one will."""
    exits: int = 0
    streak: int = 0
    last: tuple[float, float] | None = None
    log: list = field(default_factory=list)
    """What the current container has printed: the time, and the lines of that round."""

    def play(self, now):
        workload = self.workload
        if self.host is None:
            return
        now = min(now, self.host.offline_at)
        if not self.exits and self.start > workload.changed_at and workload.is_stuck(self):
            self.start = math.inf
        while self.start <= now and (end := max(self.start + workload.life(self), workload.changed_at)) <= now:
            self.exit(end)

    def exit(self, end):
        """Restart the container at once, or after a back-off that ten minutes without an exit reset."""
        self.streak = 0 if end - self.start >= 600 else self.streak
        back_off = min(5 * 2 ** min(self.streak, 6), 300) if self.streak else 1
        self.last, self.start = (self.start, end), end + back_off
        self.exits, self.streak = self.exits + 1, self.streak + 1

    def is_ready(self, now):
        self.play(now)
        if self.host is None or self.host.unknown_at <= now:
            return False
        return self.start + self.workload.startup <= min(now, self.host.offline_at)


@dataclass(eq=False)
class Workload:
    """A Deployment, StatefulSet, DaemonSet, Job or StaticPod."""

    cluster: WorkloadCluster
    kind: str
    name: str
    namespace: str = "shop"
    replicas: int = 1
    labels: dict = field(default_factory=dict)
    selector: dict = field(default_factory=dict)
    tolerates_all: bool = False
    one_per_node: bool = False
    recreates: bool = False
    startup: float = 3
    owner: dict | None = None
    life: object = lambda _: math.inf
    """For how long the pod's current container runs."""
    is_stuck: object = nowhere
    """Whether the pod stays in ContainerCreating."""
    created: float = LONG_AGO
    changed_at: float = -math.inf
    generation: int = 1
    templates: list = field(default_factory=lambda: [{"image": 1}])
    pods: list = field(default_factory=list)

    @property
    def revision(self):
        return len(self.templates)

    @property
    def ready(self):
        return sum(pod.is_ready(self.cluster.now) for pod in self.pods)

    def crash(self, after=2, where=everywhere):
        """From now on, let containers exit so long after their start."""
        self._change(life=lambda pod: after if where(pod) else math.inf)

    def stick(self, where=everywhere):
        self._change(is_stuck=where)

    def heal(self):
        self._change(life=lambda _: math.inf, is_stuck=nowhere)
        for pod in self.pods:
            if pod.host and pod.start == math.inf:
                pod.start = self.cluster.now + PULL_SECONDS

    def exit_once(self):
        for pod in self.pods:
            if pod.is_ready(self.cluster.now):
                pod.exit(self.cluster.now)

    def scale(self, replicas):
        self._change(replicas=replicas, generation=self.generation + 1)

    def deploy(self):
        """Change the image."""
        self._roll(image=self.revision + 1)

    def rollout_restart(self):
        self._roll(restarted_at=self.cluster.stamp(self.cluster.now))

    def delete_pods(self):
        self._change(pods=[])

    def delete(self):
        self.cluster.workloads.remove(self)

    def _roll(self, **changes):
        self._change(templates=[*self.templates, self.templates[-1] | changes], generation=self.generation + 1)

    def _change(self, **fields):
        for pod in self.pods:
            pod.play(self.cluster.now)
        vars(self).update(fields, changed_at=self.cluster.now)
        self.cluster.reconcile()


class WorkloadCluster:
    """It begins with a CNI, CoreDNS, the control plane's static pods and the node test, all a day old."""

    def __init__(self, lab):
        self.lab, self.workloads, self.hosts = lab, [], {}
        self.extra_taints = lambda _host: []
        self.fails = lambda _host, _test: False
        """Whether a test of the node test's pod fails for a reason that is local to this Node.

        It is called with the simulation's clock at the time of each line, which is negative before the start.
        """
        self.kubelet_error = lambda _host: None
        """What a request for a log raises on this Node."""
        self.is_cut_off = self.lacks_certificate = nowhere
        self.edit_log = lambda _host, text: text
        self.skew = lambda _host: 0
        self.pod_lists = []
        """The times at which all pods were listed."""
        self._seen, self._serial, self._is_waking = None, 0, False
        self._watch_nodes(joined=LONG_AGO)
        lab.event_callbacks.append(self._watch_nodes)

        system = {"namespace": "kube-system", "tolerates_all": True}
        self.cni = self.add("DaemonSet", "cni", **system)
        self.coredns = self.add("Deployment", "coredns", namespace="kube-system", replicas=2)
        self.static_pods = [self.add("StaticPod", name, selector={CONTROL_PLANE: ""}, **system) for name in COMPONENTS]
        self.node_test = self.add("DaemonSet", node_test.DAEMON_SET, namespace=node_test.NAMESPACE, tolerates_all=True)
        lab.after(0, self._keep_printing)

    @property
    def now(self):
        return self.lab.seconds

    @property
    def nodes(self):
        return [host for host in self.hosts.values() if host.gone_at == math.inf]

    def add(self, kind, name, *, is_new=False, **fields):
        workload = Workload(self, kind, name, created=self.now if is_new else LONG_AGO, **fields)
        self.workloads.append(workload)
        self._reconcile(workload, workload.created)
        return workload

    def fail_test(self, test, where):
        """Give these Nodes the fault that this one test finds."""
        if test == "kubelet":
            self.lacks_certificate = where
        elif test == "clock":
            self.skew = lambda host: -900 * where(host)
        else:
            others = self.fails
            self.fails = lambda host, each: where(host) if each == test else others(host, each)

    def taint(self, key, where, effect="NoSchedule"):
        self.extra_taints = lambda host: [(key, effect)] if where(host) else []
        self.reconcile()

    def taints(self, host):
        taints = [(CONTROL_PLANE, "NoSchedule")] if host.is_control_plane else []
        if not host.is_ready:
            key = "unreachable" if host.unknown_at <= self.now else "not-ready"
            taints += [(f"node.kubernetes.io/{key}", effect) for effect in ("NoSchedule", "NoExecute")]
        if host.is_cordoned:
            taints.append(("node.kubernetes.io/unschedulable", "NoSchedule"))
        if not (host.is_control_plane or host.machine.up_to_date):
            taints.append(("node.cluster.x-k8s.io/outdated-revision", "PreferNoSchedule"))
        return taints + self.extra_taints(host)

    # Controllers and the scheduler

    def _watch_nodes(self, joined=None):
        machines = [machine for machine in self.lab.machines() if machine.node and not machine.node.removed]
        seen = [(each, each.node.status, each.node.is_offline, each.drain_started_at) for each in machines]
        if seen == self._seen:
            return
        self._seen = seen
        for machine in machines:
            if machine.name not in self.hosts:
                self.hosts[machine.name] = Host(machine, self.now if joined is None else joined)
        for host in self.nodes:
            if host.machine not in machines:
                host.gone_at = self.now
                self.lab.after(ORPHAN_SECONDS + 1, self.reconcile)
            if host.machine.node.is_offline:
                host.offline_at = min(host.offline_at, self.now)
            if host.machine.node.status == "Unknown" and host.unknown_at > self.now:
                host.unknown_at = self.now
                self.lab.after(EVICTION_SECONDS + 1, self.reconcile)
        self.reconcile()

    def reconcile(self):
        for workload in self.workloads:
            self._reconcile(workload, self.now)
        is_updating = any(pod.revision != each.revision for each in self.workloads for pod in each.pods)
        if is_updating and not self._is_waking:
            self._is_waking = True
            self.lab.after(5, self._wake)

    def _wake(self):
        self._is_waking = False
        self.reconcile()

    def _reconcile(self, workload, now):
        workload.pods = [pod for pod in workload.pods if not self._is_evicted(pod)]
        self._update(workload)
        if workload.kind in ("DaemonSet", "StaticPod"):
            for host in self._wanted_on(workload):
                if all(pod.host is not host for pod in workload.pods):
                    self._bind(self._create(workload, max(now, host.joined), host), host, max(now, host.joined))
            return
        surge = workload.kind == "Deployment" and any(pod.revision != workload.revision for pod in workload.pods)
        wanted = workload.replicas + (surge and workload.replicas > 0)
        del workload.pods[wanted:]
        while len(workload.pods) < wanted:
            self._create(workload, now)
        for pod in workload.pods:
            if pod.host is None and (host := self._schedule(workload, now)):
                self._bind(pod, host, now)

    def _is_evicted(self, pod):
        host, kind = pod.host, pod.workload.kind
        if host is None:
            return False
        if host.gone_at + ORPHAN_SECONDS <= self.now:
            return True
        if kind in ("DaemonSet", "StaticPod"):
            return not pod.workload.selector.items() <= host.labels.items()
        return host.is_cordoned or (kind == "Deployment" and host.unknown_at + EVICTION_SECONDS <= self.now)

    def _update(self, workload):
        """Replace one outdated pod once all new ones are Ready, or all of them with the strategy Recreate."""
        outdated = [pod for pod in workload.pods if pod.revision != workload.revision]
        current = [pod for pod in workload.pods if pod not in outdated]
        has_surged = workload.kind != "Deployment" or len(workload.pods) > workload.replicas
        if workload.recreates:
            workload.pods = current
        elif outdated and has_surged and all(pod.is_ready(self.now) for pod in current):
            workload.pods.remove(outdated[-1])

    def _fits(self, workload, host):
        if not workload.selector.items() <= host.labels.items():
            return False
        keys = [key for key, effect in self.taints(host) if effect != "PreferNoSchedule"]
        if workload.kind == "DaemonSet":
            keys = [key for key in keys if not key.startswith("node.kubernetes.io/")]
        return workload.tolerates_all or not keys

    def _wanted_on(self, workload):
        return [host for host in self.nodes if self._fits(workload, host)]

    def _schedule(self, workload, now):
        def own(host):
            return sum(pod.host is host for pod in workload.pods)

        hosts = [host for host in self._wanted_on(workload) if host.is_ready and not host.is_cordoned]
        hosts = [host for host in hosts if not (workload.one_per_node and own(host))]
        return min(hosts, key=lambda host: (now > LONG_AGO and not host.machine.up_to_date, own(host)), default=None)

    def _create(self, workload, now, host=None):
        self._serial += 1
        if workload.kind == "StatefulSet":
            names = (f"{workload.name}-{index}" for index in range(workload.replicas))
            name = next(name for name in names if all(pod.name != name for pod in workload.pods))
        elif workload.kind == "StaticPod":
            name = f"{workload.name}-{host.name}"
        else:
            name = f"{workload.name}-x{self._serial:04}"
        workload.pods.append(Pod(workload, name, now, workload.revision))
        return workload.pods[-1]

    def _bind(self, pod, host, now):
        pod.host, pod.bound, pod.start = host, now, now + PULL_SECONDS

    # The API

    def list(self, kind, namespace, labels, read):
        key, _, value = kind.field_selector.partition("=")
        if kind.name == "Event":
            assert key == "involvedObject.name"
            pods = [pod for each in self.workloads if each.namespace == namespace for pod in each.pods]
            stuck = [pod for pod in pods if pod.name == value and pod.host and pod.start == math.inf]
            return [read(self._failed_mount(pod)) for pod in stuck]
        assert key in ("", "metadata.name", "spec.nodeName"), f"the field selector {key} is not modelled"
        name, node = (value if key == each else None for each in ("metadata.name", "spec.nodeName"))
        workloads = [each for each in self.workloads if namespace in ("", each.namespace)]
        if kind.name == "Pod":
            if not (namespace or labels or key):
                self.pod_lists.append(self.now)
            pods = [pod for each in workloads for pod in each.pods if name in (None, pod.name)]
            pods = [pod for pod in pods if node in (None, pod.host.name if pod.host else "")]
            items = [self._pod(pod) for pod in pods if _matches(_labels(pod.workload, pod.revision), labels)]
        elif kind.name == "Node":
            hosts = [host for host in self.nodes if name in (None, host.name) and _matches(host.labels, labels)]
            items = [self._node(host) for host in hosts]
        elif kind.name == "Lease":
            assert namespace == "kube-node-lease"
            items = [self._lease(host) for host in self.nodes if name in (None, host.name)]
        else:
            workloads = [each for each in workloads if each.kind == kind.name and name in (None, each.name)]
            items = [self._controller(each) for each in workloads if _matches(_labels(each), labels)]
        return [read(item) for item in items]

    def get_raw(self, path, *_, **__):
        """Return the log of a pod of the node test."""
        url = urlsplit(path)
        prefix, _, name = url.path.removesuffix("/log").rpartition("/")
        assert prefix == f"/api/v1/namespaces/{node_test.NAMESPACE}/pods", f"the reader has no right to {path}"
        pod = next((pod for pod in self.node_test.pods if pod.name == name), None)
        if pod is None or self.node_test not in self.workloads:
            raise NotFound(f'pods "{name}" not found')
        host, target = pod.host, f'Get "https://{pod.host.machine.address}:10250/containerLogs"'
        if host.offline_at <= self.now:
            raise Unreachable(f"HTTP 500: {target}: dial tcp: i/o timeout")
        if self.lacks_certificate(host):
            raise Unreachable(f"HTTP 500: {target}: remote error: tls: internal error")
        if error := self.kubelet_error(host):
            raise error
        self._print(pod)
        query = parse_qs(url.query)
        first = bisect_left(pod.log, (self.now - int(query["sinceSeconds"][0]),))
        lines = [line for _, printed in pod.log[first:] for line in printed][-int(query["tailLines"][0]) :]
        return self.edit_log(host, "".join(lines)).encode()

    def _keep_printing(self):
        for pod in self.node_test.pods:
            self._print(pod)
        self.lab.after(PRINT_SECONDS, self._keep_printing)

    def _print(self, pod):
        """Add the lines that are due to the pod's log."""
        host, engine, now = pod.host, self.lab.engine, self.now
        pod.play(now)
        if pod.log and pod.log[0][0] < pod.start:
            pod.log = []
        at = pod.log[-1][0] + PRINT_SECONDS if pod.log else max(pod.start + 1, now - LOG_SECONDS)
        if at > min(now, host.offline_at):
            return
        results = {test: self._result(host, test) for test in node_test.POD_TESTS}
        while at <= min(now, host.offline_at):
            engine.elapsed_seconds = at
            seen = {test: "fail" if self.fails(host, test) else each for test, each in results.items()}
            stamp = self.stamp(at, host)
            engine.elapsed_seconds = now
            pod.log.append((at, [f"{stamp} {test} {each} {DETAILS[each]}\n" for test, each in seen.items()]))
            at += PRINT_SECONDS

    def _result(self, host, test):
        def answers(pod):
            is_reachable = pod.host is host or not (self.is_cut_off(host) or self.is_cut_off(pod.host))
            return is_reachable and pod.host.offline_at > self.now and pod.is_ready(self.now)

        servers = None
        if test == "peers":
            servers = [pod for pod in self.node_test.pods if pod.host is not host]
            if not servers:
                return "skip"
        elif test == "dns":
            servers = [pod for pod in self.coredns.pods if pod.host]
        return "pass" if servers is None or any(map(answers, servers)) else "fail"

    def stamp(self, seconds, host=None):
        """Return the time by the API server's clock, or by that of a Node."""
        moment = self.lab.engine.start + timedelta(seconds=int(seconds + (self.skew(host) if host else 0)))
        return f"{moment.isoformat()[:19]}Z"

    def _lease(self, host):
        renewed = host.joined + (min(self.now, host.offline_at) - host.joined) // 10 * 10
        return lease(host.name, self.stamp(renewed, host).replace("Z", ".000000Z"), self.stamp(renewed))

    def _node(self, host):
        metadata = {"name": host.name, "uid": host.machine.uid, "labels": host.labels}
        metadata["creationTimestamp"] = self.stamp(host.joined)
        spec = {"taints": [{"key": key, "effect": effect} for key, effect in self.taints(host)]}
        spec |= {"unschedulable": True} if host.is_cordoned else {}
        status = {"conditions": [{"type": "Ready", "status": host.machine.node.status}], "allocatable": {"cpu": "4"}}
        return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec, "status": status}

    def _controller(self, workload):
        metadata = {"namespace": workload.namespace, "name": workload.name, "labels": _labels(workload)}
        metadata |= {"uid": f"{workload.name}-{workload.created}", "generation": workload.generation}
        metadata["creationTimestamp"] = self.stamp(workload.created)
        metadata |= {"ownerReferences": [workload.owner]} if workload.owner else {}
        template = {"metadata": {"labels": _labels(workload)}, "spec": _pod_spec(workload, workload.revision)}
        if restarted_at := workload.templates[-1].get("restarted_at"):
            template["metadata"]["annotations"] = {"kubectl.kubernetes.io/restartedAt": restarted_at}
        spec = {"selector": {"matchLabels": _labels(workload)}, "template": template}

        pods = workload.pods
        if workload.kind == "DaemonSet":
            hosts = self._wanted_on(workload)
            pods = [pod for pod in pods if pod.host in hosts]
        ready = sum(pod.is_ready(self.now) for pod in pods)
        updated = sum(pod.revision == workload.revision for pod in pods)
        if workload.kind == "DaemonSet":
            status = {"desiredNumberScheduled": len(hosts), "currentNumberScheduled": len(pods), "numberReady": ready}
            optional = {"updatedNumberScheduled": updated, "numberAvailable": ready}
            status["numberMisscheduled"] = len(workload.pods) - len(pods)
            optional["numberUnavailable"] = len(hosts) - ready
        else:
            spec["replicas"], status = workload.replicas, {}
            optional = {"replicas": len(pods), "readyReplicas": ready, "availableReplicas": ready}
            optional["updatedReplicas"] = updated
        status |= {key: count for key, count in optional.items() if count}
        status["observedGeneration"] = workload.generation
        return {"apiVersion": "apps/v1", "kind": workload.kind, "metadata": metadata, "spec": spec, "status": status}

    def _pod(self, pod):
        workload, host = pod.workload, pod.host
        metadata = {"namespace": workload.namespace, "name": pod.name, "uid": f"{pod.name}-{pod.created}"}
        metadata |= {"labels": _labels(workload, pod.revision), "creationTimestamp": self.stamp(pod.created)}
        owner = {"apiVersion": "apps/v1", "kind": workload.kind, "name": workload.name}
        owner |= {"uid": f"{workload.name}-{workload.created}", "controller": True}
        if workload.kind == "Deployment":
            owner |= {"kind": "ReplicaSet", "name": f"{workload.name}-{metadata['labels']['pod-template-hash']}"}
        elif workload.kind == "Job":
            owner["apiVersion"] = "batch/v1"
        elif workload.kind == "StaticPod":
            owner |= {"apiVersion": "v1", "kind": "Node", "name": host.name, "uid": host.machine.uid}
            metadata["annotations"] = {"kubernetes.io/config.mirror": "9b1c", "kubernetes.io/config.source": "file"}
        metadata["ownerReferences"] = [owner]
        spec = _pod_spec(workload, pod.revision) | ({"nodeName": host.name} if host else {})
        if workload.kind == "DaemonSet":
            terms = [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [host.name]}]}]
            required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
            spec["affinity"] = {"nodeAffinity": required}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": self._status(pod)}

    def _failed_mount(self, pod):
        metadata = self._pod(pod)["metadata"]
        subject = {"kind": "Pod"} | {key: metadata[key] for key in ("namespace", "name", "uid")}
        event = {"apiVersion": "v1", "kind": "Event", "involvedObject": subject, "type": "Warning"}
        event["metadata"] = {"namespace": metadata["namespace"], "name": f"{pod.name}.17c0"}
        message = 'MountVolume.SetUp failed for volume "data" : mount failed: exit status 32'
        return event | {"reason": "FailedMount", "message": message, "lastTimestamp": self.stamp(self.now)}

    def _status(self, pod):
        host = pod.host
        if host is None:
            condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
            condition["message"] = f"0/{len(self.nodes)} nodes are available."
            return {"phase": "Pending", "conditions": [condition | {"lastTransitionTime": self.stamp(pod.created)}]}
        is_ready = pod.is_ready(self.now)
        runs = pod.start <= min(self.now, host.offline_at)
        container = {"name": "main", "ready": is_ready, "started": runs, "lastState": {}}
        container["restartCount"] = pod.exits if runs else max(pod.exits - 1, 0)
        if runs:
            container["state"] = {"running": {"startedAt": self.stamp(pod.start, host)}}
        else:
            container["state"] = {"waiting": {"reason": "CrashLoopBackOff" if pod.exits else "ContainerCreating"}}
        if pod.last:
            started, finished = (self.stamp(each, host) for each in pod.last)
            ending = {"exitCode": 1, "reason": "Error", "startedAt": started, "finishedAt": finished}
            container["lastState"] = {"terminated": ending}
        since = pod.start + pod.workload.startup if is_ready else pod.last[1] if pod.last else pod.bound
        since = host.unknown_at if host.unknown_at <= self.now else since
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": self.stamp(since, host)}
        return {
            "phase": "Running" if runs or pod.exits else "Pending",
            "startTime": self.stamp(pod.bound, host),
            "conditions": [ready, {"type": "PodScheduled", "status": "True"}],
            "containerStatuses": [container],
        }


def _labels(workload, revision=None):
    if workload.kind == "StaticPod":
        return {"component": workload.name, "tier": "control-plane"}
    key = "pod-template-hash" if workload.kind == "Deployment" else "controller-revision-hash"
    labels = workload.labels or {"app.kubernetes.io/name": workload.name}
    return labels | ({key: f"7c9f6d5b{revision + 3}"} if revision else {})


def _pod_spec(workload, revision):
    image = f"example.org/{workload.name}:{workload.templates[revision - 1]['image']}"
    spec = {"containers": [{"name": "main", "image": image}]}
    spec["restartPolicy"] = "OnFailure" if workload.kind == "Job" else "Always"
    if workload.selector and workload.kind != "StaticPod":
        spec["nodeSelector"] = workload.selector
    if workload.tolerates_all:
        spec["tolerations"] = [{"operator": "Exists"}]
    if workload.one_per_node:
        term = {"labelSelector": {"matchLabels": _labels(workload)}, "topologyKey": HOSTNAME}
        spec["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    return spec


def _matches(labels, selector):
    terms = [term.partition("=") for term in selector.split(",") if term]
    assert not any(set(key) & set("!( ") for key, _, _ in terms), f"the selector {selector} is not modelled"
    return all(labels.get(key) == value if equals else key in labels for key, equals, value in terms)
