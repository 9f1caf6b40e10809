"""GitOps trees of any size, in the layouts that large repositories have."""

from collections.abc import Callable

from tests.support.verify.trees import CLUSTER, application, flux

Files = dict[str, str]
MACHINES = {"lab/all.yaml": CLUSTER, "flux/lab.yaml": flux("lab", "./lab")}
ENCRYPTED = "stringData: {a: 'ENC[a]'}\nsops: {version: 3.9.0}\n"


def manifest(name: str, kind: str = "ConfigMap") -> str:
    return f"apiVersion: v1\nkind: {kind}\nmetadata: {{name: {name}, namespace: apps}}\n"


def one_folder(count: int) -> Files:
    files = {f"apps/c{i}.yaml": manifest(f"c{i}") for i in range(count)}
    return MACHINES | files | {"flux/apps.yaml": flux("apps", "./apps")}


def bases(count: int) -> Files:
    """Return a tree with one kustomization that includes `count` bases, each with a generator."""
    files = {"apps/kustomization.yaml": f"resources: {[f'a{i}' for i in range(count)]}\n"}
    for i in range(count):
        files[f"apps/a{i}/c.yaml"] = manifest(f"c{i}")
        generator = f"configMapGenerator: [{{name: g{i}, literals: [a=b]}}]"
        files[f"apps/a{i}/kustomization.yaml"] = f"namespace: a{i}\nresources: [c.yaml]\n{generator}\n"
    return MACHINES | files | {"flux/apps.yaml": flux("apps", "./apps")}


def kustomizations(count: int) -> Files:
    """Return a tree with a Flux Kustomization for each folder, with variables and an encrypted Secret."""
    more = ", decryption: {provider: sops}, postBuild: {substituteFrom: [{kind: ConfigMap, name: values}]}"
    files = {"flux/values.yaml": manifest("values").replace("apps", "flux-system")}
    for i in range(count):
        files[f"flux/a{i}.yaml"] = flux(f"a{i}", f"./apps/a{i}", more)
        files[f"apps/a{i}/secret.yaml"] = manifest(f"s{i}", "Secret") + ENCRYPTED
    return MACHINES | files


def applications(count: int) -> Files:
    """Return a tree with an Argo CD Application for each folder. Every second folder is a chart."""
    files = dict(MACHINES)
    for i in range(count):
        files[f"argocd/a{i}.yaml"] = application(f"a{i}", f"path: apps/a{i}")
        files[f"apps/a{i}/{'Chart' if i % 2 else 'c'}.yaml"] = manifest(f"c{i}")
    return files


def clusters(count: int) -> Files:
    """Return a tree with `count // 4` clusters whose control planes have no cluster label, only a controlPlaneRef."""
    unlabelled = CLUSTER.replace("cluster.x-k8s.io/cluster-name", "example.org/name")
    files: Files = {}
    for i in range(count // 4):
        files[f"c{i}/all.yaml"] = unlabelled.replace("homelab", f"c{i}")
        files[f"flux/c{i}.yaml"] = flux(f"c{i}", f"./c{i}")
    return files


LAYOUTS: tuple[Callable[[int], Files], ...] = (one_folder, bases, kustomizations, applications, clusters)
