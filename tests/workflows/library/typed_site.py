"""A user's site with every kind of section. It must pass `mypy --strict`, and it must export."""

from workflows import (
    Approval,
    Argo,
    BoardOverlay,
    Cluster,
    ClusterPreconditions,
    ControlPlane,
    DisruptionBudgets,
    EventBus,
    Events,
    Exempt,
    HealthCheck,
    Hook,
    HookContainer,
    HookEnv,
    Hooks,
    Hosts,
    Image,
    ImageFactory,
    Infrastructure,
    JetStream,
    Limits,
    Notification,
    Objects,
    PodTemplate,
    Pool,
    PoolApproval,
    Preconditions,
    Prometheus,
    Remediation,
    Requests,
    Resources,
    Secret,
    Site,
    Storage,
    TalosctlImage,
    TemplateRef,
    Toleration,
    Volumes,
    WorkloadRule,
)

NO_RESTORE = Objects(api_version="velero.io/v1", kind="Restore", allow_empty=True, expression="has(object.status.end)")
REPLICAS = Prometheus(url="https://prometheus.example.org", query="min(minio_healthy) == bool 1")
ANNOUNCE = Hook(
    name="announce",
    container=HookContainer(image="registry.test/chat:1", command=["say"], env=[HookEnv(name="ROOM", value="ops")]),
    with_={"tone": "calm"},
    workload_rules=[WorkloadRule(api_groups=[""], resources=["pods"], verbs=("get", "list"))],
)
BACKUP = Hook(name="backup", template_ref=TemplateRef(name="backups", template="etcd"), inputs=["machine"])
BOARD = ImageFactory(
    extensions=["siderolabs/nvme-cli"], overlay=BoardOverlay(name="rpi_generic", image="siderolabs/sbc-raspberrypi")
)

workers = [
    Pool(
        name=name,
        replicas=2,
        version="v1.36.1",
        talos_version="v1.13",
        machine_template=name,
        strategic_patches=["machine: {sysctls: {vm.nr_hugepages: '1024'}}\n"],
        image_factory=BOARD,
        approval=PoolApproval(after_first_machine=True),
    )
    for name in ("general", "gpu")
]

SITE = Site(
    image=Image(name="registry.test/guards", tag="0.3.0"),
    argo=Argo(namespace="workflows", instance_id="metal"),
    events=Events(event_bus=EventBus(jetstream=JetStream(version="2.10.29"))),
    notify=Notification(receiver="ntfy"),
    hosts=Hosts(reboot_freed=True),
    remediation=Remediation(enabled=True),
    windows=["sat,sun 22:00 6h Europe/Berlin"],
    service_accounts=["guards"],
    parameters={"workersTimeout": "3h"},
    preconditions=Preconditions(
        talosctl=TalosctlImage(tag="v1.13.9"), disruption_budgets=DisruptionBudgets(secret="readers"), images=False
    ),
    pod_template=PodTemplate(
        tolerations=[Toleration(key="management", operator="Exists")],
        resources=Resources(requests=Requests(cpu="100m"), limits=Limits(memory="512Mi")),
        image_pull_secrets=[Secret(name="pull")],
    ),
    hooks=Hooks(before_rollout=[ANNOUNCE]),
    clusters=[
        Cluster(
            name="production",
            overlay="production",
            control_plane_provider="talos-community",
            infrastructure=[
                Infrastructure(version="v1alpha3", machines="MetalMachine", templates="MetalMachineTemplate")
            ],
            control_plane=ControlPlane(
                name="control-plane",
                replicas=3,
                version="v1.36.1",
                talos_version="v1.13",
                machine_template="control-plane",
                hooks=Hooks(before_machine=[BACKUP]),
            ),
            workers=workers,
            approval=Approval(before_workers=True),
            storage=[Storage(kind="rook", disks="wiped")],
            checks=[HealthCheck(name="no-restore", objects=NO_RESTORE), HealthCheck(name="minio", prometheus=REPLICAS)],
            volumes=[Volumes(storage_class="minio", check="minio")],
        ),
        Cluster(
            name="staging",
            windows=[],
            exempt=Exempt(machine_deployments=["cloud"]),
            preconditions=ClusterPreconditions(waive=["host-power/*"]),
        ),
    ],
)
