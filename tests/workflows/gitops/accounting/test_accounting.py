"""Every changed file is understood, unrelated or unread, and only the first two allow "no machine is replaced"."""

import json
from pathlib import Path

import pytest
import yaml

from tests.support.plan.removals import NONE, Manifests, compare, outputs
from tests.support.verify import topology
from tests.support.verify.trees import CLUSTER, application, committed, flux, git, newer, written
from workflows.gitops.range_analysis import analyze_git_range
from workflows.plan.document import Commits, of_files
from workflows.plan.markdown import render_markdown
from workflows.plan.screen import render_plan

pytestmark = pytest.mark.thorough

SETTINGS = ".capi-rollout-verify.yaml"
PRUNE = ", prune: true"
TREE = {"lab/all.yaml": CLUSTER, "by.yaml": flux("lab", "lab", PRUNE) + flux("apps", "apps", PRUNE)}


def item(api: str, kind: str, name: str, body: str = "") -> str:
    return f"---\napiVersion: {api}\nkind: {kind}\nmetadata: {{name: {name}, namespace: flux-system}}\n{body}\n"


def release(more: str = "", name: str = "web") -> str:
    chart = "chart: {spec: {chart: capi-cluster, version: 1.0.0, sourceRef: {kind: HelmRepository, name: charts}}}"
    return item("helm.toolkit.fluxcd.io/v2", "HelmRelease", name, f"spec: {{interval: 5m, {chart}{more}}}")


def secret(**values: str) -> str:
    data = {key: f"ENC[AES256_GCM,data:{value}]" for key, value in values.items()}
    return item("v1", "Secret", "site", f"stringData: {json.dumps(data)}\nsops: {{mac: {hash(str(values))}}}")


def edit(tree: Manifests, path: str, old: str, new: str) -> tuple[Manifests, Manifests]:
    assert old in tree[path], old
    return tree, {path: tree[path].replace(old, new, 1)}


def app(text: str, old: str, new: str, **more: str) -> tuple[Manifests, Manifests]:
    return edit(
        TREE | {"apps/a.yaml": text} | {f"apps/{name}.yaml": each for name, each in more.items()},
        "apps/a.yaml",
        old,
        new,
    )


def pool(old: str, new: str) -> tuple[Manifests, Manifests]:
    return edit(TREE | APP, "lab/all.yaml", old, new)


def added(path: str, text: str) -> tuple[Manifests, Manifests]:
    return TREE | APP, {path: text}


def statuses(found: Commits) -> dict[str, str]:
    return {each.path: each.status for each in found.files}


DEPLOYMENT = item("apps/v1", "Deployment", "web", "spec: {template: {spec: {containers: [{image: 'web:1'}]}}}")
APP = {"apps/web.yaml": DEPLOYMENT}
MAP = item("v1", "ConfigMap", "values", "data: {values.yaml: 'a: 1'}")
FROM_MAP = ", valuesFrom: [{kind: ConfigMap, name: values}]"
FROM_SECRET = flux("lab", "lab", ", postBuild: {substituteFrom: [{kind: Secret, name: site}]}")
ENCRYPTED = {
    "by.yaml": FROM_SECRET,
    "site.yaml": secret(SIZE="a", TOKEN="b"),
    "lab/all.yaml": CLUSTER.replace("replicas: 4", "replicas: ${SIZE:=4}"),
}
NAMES = yaml.safe_dump({"nameReference": [{"kind": "Secret", "fieldSpecs": [{"path": "spec/valuesFrom/name"}]}]})
ARGO = {"lab/all.yaml": CLUSTER, "by.yaml": application(source="path: lab\n    targetRevision: v1")}
WAVE = 'argocd.argoproj.io/sync-wave: "-1"'
HOST = item("metal3.io/v1alpha1", "BareMetalHost", "a", "spec: {online: true, bmc: {address: a, credentialsName: bmc}}")
REPLACEMENT = "replacements: [{source: {name: values, fieldPath: data.a}, targets: [{select: {name: web}, fieldPaths: [spec.a]}]}]"
SET = item(
    "argoproj.io/v1alpha1", "ApplicationSet", "all",
    "spec: {generators: [{clusters: {selector: {matchLabels: {a: b}}}}], template: {metadata: {name: '{{name}}'},"
    " spec: {destination: {server: '{{server}}'}, source: {path: lab}}}}",
)  # fmt: skip


def generated(kind: str) -> Manifests:
    build = f"namespace: flux-system\nresources: [a.yaml]\nconfigurations: [names.yaml]\n{kind[0].lower()}{kind[1:]}Generator: [{{name: values, files: [values.yaml]}}]"
    texts = {
        "a": release(FROM_MAP.replace("ConfigMap", kind)),
        "kustomization": build,
        "names": NAMES,
        "values": "a: 1",
    }
    return TREE | {f"apps/{name}.yaml": text for name, text in texts.items()}


DEPLOY = {
    "scripts/deploy.sh": ". scripts/versions.sh\nenvsubst < a | kubectl apply -f -\n",
    "scripts/versions.sh": "V=1\n",
}
CI = ".github/workflows/a.yaml"
JOB = item(
    "batch/v1",
    "Job",
    "a",
    "spec: {env: [{value: node1}], volumes: [{configMap: {name: script}}, {configMap: {name: values}}]}",
)
SCRIPT = item("v1", "ConfigMap", "script", "data: {run: kubectl patch baremetalhosts $HOSTS}")
REFERRING = item(
    "cluster.x-k8s.io/v1beta2", "Cluster", "b", "spec: {controlPlaneRef: {apiGroup: a.example.org, kind: C, name: b}}"
)
UNREAD = {
    "removed Application of hosts": (
        TREE | APP | {"hosts/a.yaml": HOST, "hosts.yaml": application(source="path: hosts")}, {"hosts.yaml": ""}
    ),
    "API group of a Cluster's reference": app(REFERRING, "a.example.org", "b.example.org"),
    "workflow that runs a script": edit(TREE | APP | DEPLOY | {CI: "env: {V: 1}\nrun: ./scripts/deploy.sh\n"}, CI, "1", "2"),
    "workflow that runs make": edit(TREE | APP | DEPLOY | {CI: "run: make V=1\n", "Makefile": "a:\n\tscripts/deploy.sh\n"}, CI, "1", "2"),
    "included script": edit(TREE | APP | DEPLOY, "scripts/versions.sh", "1", "2"),
    "Job with a mounted script": app(JOB, "node1", "node2", b=SCRIPT),
    "map beside a mounted script": app(MAP, "a: 1", "a: 2", b=SCRIPT, c=JOB),
    "map of a provider": app(MAP.replace("flux-system", "baremetal-operator-system"), "a: 1", "a: 2"),
    "generated values": edit(generated("ConfigMap"), "apps/values.yaml", "1", "2"),
    "generated secret values": edit(generated("Secret"), "apps/values.yaml", "1", "2"),
    "configuration of kustomize": edit(generated("Secret"), "apps/names.yaml", "valuesFrom", "other"),
    "null in values": app(release(", values: {a: 1}"), "a: 1", "a: 1, b: null"),
    "1 for true in values": app(release(", values: {a: 1}"), "a: 1", "a: true"),
    "new chart": added("apps/new.yaml", release()),
    "source of a chart": app(item("source.toolkit.fluxcd.io/v1", "HelmRepository", "charts", "spec: {url: a}"), "url: a", "url: b", b=release()),
    "external values": app(item("external-secrets.io/v1", "ExternalSecret", "x", "spec: {target: {name: values}, data: [1]}"), "[1]", "[2]", b=release(FROM_MAP.replace("ConfigMap", "Secret"))),
    "replacement into a chart": app(item("v1", "ConfigMap", "values", "data: {a: b}"), "a: b", "a: c", b=release(), kustomization=f"resources: [a.yaml, b.yaml]\n{REPLACEMENT}"),
    "image in a chart's values": edit(TREE | {"apps/a.yaml": release(", values: {containers: [{image: a}]}"), "apps/kustomization.yaml": "resources: [a.yaml]\nimages: [{name: a, newTag: v1}]"}, "apps/kustomization.yaml", "v1", "v2"),
    "remote base": edit(TREE | {"apps/kustomization.yaml": "resources: ['https://example.org/a?ref=1']"}, "apps/kustomization.yaml", "=1", "=2"),
    "map that a remote base may use": app(MAP, "a: 1", "a: 2", kustomization="resources: [a.yaml, 'https://example.org/a']"),
    "unknown kind": app(item("kro.run/v1alpha1", "Fleet", "a", "spec: {version: 1}"), "version: 1", "version: 2"),
    "map of an unknown kind": app(MAP, "a: 1", "a: 2", b=item("kro.run/v1alpha1", "Fleet", "a", "spec: {from: values}")),
    "manifests in a map": app(MAP, "a: 1", "apiVersion: cluster.x-k8s.io/v1beta2"),
    "provider": app(DEPLOYMENT.replace("name: web", "name: web, labels: {cluster.x-k8s.io/provider: a}"), "web:1", "web:2"),
    "encrypted variable": edit(ENCRYPTED, "site.yaml", "data:a", "data:c"),
    "another encrypted variable": edit(ENCRYPTED, "lab/all.yaml", "SIZE", "TOKEN"),
    "variable of an unknown applier": edit({"all.yaml": CLUSTER.replace("v1.13", "${TALOS}"), "a.yaml": item("v1", "ConfigMap", "a", "data: {TALOS: v1.13}")}, "a.yaml", "v1.13", "v1.14"),
    "pinned revision": edit(ARGO, "by.yaml", "targetRevision: v1", "targetRevision: v2"),
    "destination": edit(ARGO, "by.yaml", "destination: {}", "destination: {name: other}"),
    "end of a suspension": edit({"lab/all.yaml": CLUSTER, "by.yaml": flux("lab", "lab", ", suspend: true")}, "by.yaml", "true", "false"),
    "renamed Kustomization": edit(TREE | APP, "by.yaml", "name: lab", "name: machines"),
    "selector of an ApplicationSet": edit({"lab/all.yaml": CLUSTER, "by.yaml": SET}, "by.yaml", "a: b", "a: c"),
    "kustomization that drops its base": edit({"lab/all.yaml": CLUSTER, "lab/kustomization.yaml": "resources: [all.yaml]", "top/kustomization.yaml": "resources: [../lab, a.yaml]", "top/a.yaml": DEPLOYMENT}, "top/kustomization.yaml", "../lab, ", ""),
    "forced apply": pool(WAVE, f"{WAVE}\n    argocd.argoproj.io/sync-options: Force=true,Replace=true"),
    "unknown field that was there": edit({"all.yaml": CLUSTER.replace("replicas: 4", "replicas: 4\n  ofTomorrow: 1")}, "all.yaml", "ofTomorrow: 1", "ofTomorrow: 2"),
    "stricter health check": pool("checks: {", "checks: {unhealthyNodeConditions: [{type: Ready}], "),
    "field of a Cluster": pool("  controlPlaneRef", "  infrastructureRef: {kind: A, name: b}\n  controlPlaneRef"),
    "first size of a pool": (topology.TREE, topology.changed("lab.yaml", "name: one", "name: one\n        replicas: 1")),
    "class without a Cluster": edit(topology.TREE | {"lab.yaml": CLUSTER}, "class.yaml", "name: config", "name: other"),
    "image of a host": app(HOST, "online: true", "online: true, image: {url: a}"),
    "reboot of a host": app(HOST, "name: a,", "name: a, annotations: {reboot.metal3.io: ''},"),
    "credentials of a host": app(item("v1", "Secret", "bmc", "data: {a: b}"), "a: b", "a: c", b=HOST),
    "namespace of a host": app(item("v1", "Namespace", "flux-system"), "Namespace", "Service", b=HOST),
    "yes for true": app(HOST, "online: true", "online: yes"),
    "late merge key": pool("  replicas: 4\n", "  replicas: 4\n  <<: {replicas: 1}\n"),
    "first namespace": edit({"all.yaml": CLUSTER.replace("namespace: default", "a: b"), "kustomization.yaml": "resources: [all.yaml]"}, "kustomization.yaml", "resources", "namespace: prod\nresources"),
    "machine template of a class": edit(topology.TREE | {"class.yaml": topology.CLASS.replace("name: machines", "name: other", 1)}, "machines.yaml", "sda", "sdb"),
    "size as a fraction": pool("replicas: 4", "replicas: 3.0"),
    "second definition": (TREE | APP | {"lab/host.yaml": HOST}, {"apps/host.yaml": HOST.replace("true", "false")}),
    "size that a class uses": edit(topology.TREE | topology.changed("class.yaml", "  workers:", "  patches: [{name: builtin.controlPlane.replicas}]\n  workers:"), "lab.yaml", "replicas: 3", "replicas: 5"),
    "namespace of an applier": app(item("v1", "Namespace", "flux-system"), "Namespace", "Service"),
    "copied Secret": edit(ENCRYPTED | {"site.yaml": secret(SIZE="a").replace("flux-system", "other")}, "site.yaml", "data:a", "data:c"),
    "variable in a key": edit({"by.yaml": flux("lab", "lab", ", postBuild: {substitute: {K: a}}"), "lab/a.yaml": release(", values: {'${K}': 1}")}, "by.yaml", "K: a", "K: b"),
    "Job with kubectl": added("apps/job.yaml", item("batch/v1", "Job", "a", "spec: {command: [kubectl, delete, machine, a]}")),
    "values like a config file": added("tool/values.yaml", "image: a\nclusters: [{name: a}]\n"),
    "listed source of a pool": edit(ARGO | {SETTINGS: "unrelated: [by.yaml]"}, "by.yaml", "targetRevision: v1", "targetRevision: v2"),
    "values of another tool": added("helmfile/values.yaml", "version: 1\n"),
    "Jsonnet": added("lib/version.libsonnet", "'v1.36.2'\n"),
    "ignore file of Flux": added("lab/.sourceignore", "all.yaml\n"),
    "script that applies": added("deploy.sh", "helm upgrade lab --set version=2\n"),
    "hidden manifest": added(".hidden/all.yaml", CLUSTER),
    "exclusion in the same range": (TREE | APP | {"south/all.yaml": CLUSTER.replace("homelab", "south")}, {SETTINGS: "exclude: [south]", "south/all.yaml": ""}),
    "listing in the same range": (TREE | {"apps/a.yaml": release()}, {SETTINGS: "unrelated: [apps]", "apps/a.yaml": release(", values: {a: 1}")}),
    "listed variable of a pool": edit(ENCRYPTED | {SETTINGS: "unrelated: ['*']"}, "site.yaml", "data:a", "data:c"),
}  # fmt: skip
LISTED = {SETTINGS: "unrelated: [apps]"}


def shop(more=""):
    return release(more, "shop").replace("capi-cluster", "shop")


def bump(text, **more):
    return app(text, "1.0.0", "1.0.1", **more)


def listed(case):
    return case[0] | LISTED, case[1]


SHOP = TREE | {
    "apps/a.yaml": shop().replace("chart: shop", "chart: ./shop").replace("HelmRepository", "GitRepository"),
    "shop/Chart.yaml": "apiVersion: v2\nname: shop\nversion: 1.0.0\n",
    "shop/templates/a.yaml": "{{- if .Values.a }}\n" + DEPLOYMENT + "{{- end }}\n",
    "shop/values.yaml": "a: 1",
}
ADD_ON = item("addons.cluster.x-k8s.io/v1alpha1", "HelmChartProxy", "a", "spec: {chartName: dns, version: 1.0.0}")
EXTENSION = item("runtime.cluster.x-k8s.io/v1beta2", "ExtensionConfig", "a", "spec: {clientConfig: {service: {name: a, namespace: flux-system}}}").replace("flux-system", "''", 1)  # fmt: skip
POLICY = item("image.toolkit.fluxcd.io/v1", "ImagePolicy", "size", "spec: {policy: {semver: {range: 1.x}}}")
MARKED = TREE | {"lab/all.yaml": CLUSTER.replace("replicas: 4", 'replicas: 4 # {"$imagepolicy": "flux-system:size"}')}
SCALED = CLUSTER.replace(WAVE, f"{WAVE}\n    cluster.x-k8s.io/cluster-api-autoscaler-node-group-max-size: '5'")
INFLATED = "helmCharts: [{name: shop, namespace: shop, version: 1.0.0}]\n"
BUILD = "apps/kustomization.yaml"
UNREAD |= {
    "chart named for a cluster": bump(shop().replace("chart: shop", "chart: openstack-cluster")),
    "chart with the values of a cluster": bump(shop(", values: {controlPlane: {size: 3}}")),
    "chart with such values in a map": bump(shop(FROM_MAP), b=MAP.replace("a: 1", "nodeGroups: []")),
    "listed local chart of a release": edit(SHOP | {SETTINGS: "unrelated: [shop]", "shop/templates/b.yaml": "{{- if .Values.a }}\n" + HOST + "{{- end }}\n"}, "shop/values.yaml", "1", "2"),
    "chart and values that are applied from outside": edit(TREE | {"by.yaml": flux("lab", "lab"), "apps/a.yaml": shop(FROM_MAP), "data/a.yaml": MAP.replace("a: 1", "workers: 1")}, "data/a.yaml", ": 1", ": 2"),
    "chart in the namespace of a pool": bump(shop(", targetNamespace: default")),
    "chart in the namespace of a provider": bump(shop(", targetNamespace: cabpt-system")),
    "chart in the Operator's namespace of a provider": bump(shop(", targetNamespace: talos-bootstrap-system")),
    "chart in the namespace of an extension": edit(TREE | {"apps/a.yaml": shop(), "lab/a.yaml": EXTENSION}, "apps/a.yaml", "1.0.0", "2"),
    "chart in the folder of a pool": added("lab/shop.yaml", shop()),
    "chart without a pool in the tree": edit({"a.yaml": shop()}, "a.yaml", "1.0.0", "2"),
    "chart that may make variables": edit(TREE | {"by.yaml": FROM_SECRET + flux("apps", "apps"), "apps/a.yaml": shop()}, "apps/a.yaml", "1.0.0", "2"),
    "chart that was a cluster's": app(release(name="shop"), "capi-cluster", "shop"),
    "chart with a host": edit(SHOP | {"shop/templates/b.yaml": HOST}, "shop/values.yaml", "1", "2"),
    "chart with an applier": edit(SHOP | {"shop/templates/b.yaml": shop()}, "shop/values.yaml", "1", "2"),
    "chart with a cluster as a dependency": edit(SHOP, "shop/Chart.yaml", "version", "dependencies: [{name: aws-cluster}]\nversion"),
    "chart beside a remote base": edit(TREE | {BUILD: INFLATED + "resources: ['https://example.org/a?ref=1']"}, BUILD, "=1", "=2"),
    "chart of a cluster that is not applied": bump(release(), kustomization="resources: [b.yaml]", b=DEPLOYMENT),
    "chart that waits for a provider": edit(TREE | {"by.yaml": flux("lab", "lab") + flux("apps", "apps", ", dependsOn: [{name: capi}]"), "apps/a.yaml": shop()}, "apps/a.yaml", "1.0.0", "2"),
    "chart whose kubeconfig is used": bump(shop(), b=release(", kubeConfig: {secretRef: {name: shop-kubeconfig}}")),
    "chart in a configured namespace": edit(TREE | {"rollout.yaml": "clusters: [{name: a, namespace: x}]", "apps/a.yaml": shop(", targetNamespace: x")}, "apps/a.yaml", "1.0.0", "2"),
    "chart with workers in a generated Secret": edit(generated("Secret") | {"apps/a.yaml": shop(FROM_MAP.replace("ConfigMap", "Secret")), "apps/values.yaml": "workers: 3"}, "apps/a.yaml", "1.0.0", "2"),
    "add-on for machines": bump(ADD_ON.replace("dns", "cluster-autoscaler")),
    "listed values of a chart": listed(edit(TREE | {"lab/a.yaml": release(FROM_MAP), "apps/a.yaml": MAP}, "apps/a.yaml", "a: 1", "a: 2")),
    "listed release of a local chart": listed(edit(SHOP | {"shop/templates/b.yaml": HOST}, "apps/a.yaml", "5m", "5m, values: {a: 2}")),
    "listed namespace of two charts": listed(edit(TREE | {"apps/a.yaml": (item("v1", "Namespace", "x") + shop(", targetNamespace: x")), "lab/a.yaml": release(", targetNamespace: x")}, "apps/a.yaml", "Namespace", "Service")),
    "listed autoscaler": listed(edit(TREE | {"lab/all.yaml": SCALED, "apps/a.yaml": DEPLOYMENT.replace("{image", "{args: [clusterapi], image")}, "apps/a.yaml", ":1", ":2")),
    "image policy of a pool": edit(MARKED | {"apps/a.yaml": POLICY}, "apps/a.yaml", "1.x", "2.x"),
    "runtime extension": app(DEPLOYMENT, "web:1", "web:2", b=EXTENSION),
    "omitted size of a topology": (topology.TREE | topology.changed("lab.yaml", "name: one", "name: one\n        replicas: 3"), {"lab.yaml": topology.TREE["lab.yaml"]}),
    "workflow that rewrites a pool": added(CI, "run: sed -i s/1/2/ $ROOT/lab/all.yaml\n"),
    "version of a reusable workflow": edit(TREE | APP | {CI: "uses: a/b/.github/workflows/helm.yml@v1\n"}, CI, "v1", "v2"),
}  # fmt: skip
ASSUMED = {
    "remote": bump(shop()),
    "values in a map": app(MAP, "a: 1", "a: 2", b=shop(FROM_MAP)),
    "local": edit(SHOP, "shop/templates/a.yaml", "web:1", "web:2"),
    "in a kustomization": edit(TREE | {BUILD: INFLATED}, BUILD, "1.0.0", "2"),
    "add-on": bump(ADD_ON),
    "generated values": edit(
        generated("ConfigMap") | {"apps/a.yaml": shop(FROM_MAP), "apps/names.yaml": NAMES + "# kind: HelmRelease"},
        "apps/a.yaml",
        "1.0.0",
        "2",
    ),
    "cluster of storage": bump(shop().replace("chart: shop", "chart: rook-ceph-cluster")),
    "not applied": bump(shop(), kustomization="resources: [b.yaml]", b=DEPLOYMENT),
}
CLEAR = {
    "pinned action": (*edit(TREE | APP | {CI: "- uses: a/b@v1\n- run: kubectl apply\n"}, CI, "v1", "0a1b # v2"), "unrelated"),
    "schedule of a bot": (*edit(TREE | APP | {CI: "cron: 1\nfile: renovate.json\n", ".github/renovate.json": '{"flux": 1}'}, CI, "1", "2"), "unrelated"),
    "image policy of something else": (*edit(MARKED | {"apps/a.yaml": POLICY.replace("size", "web")}, "apps/a.yaml", "1.x", "2.x"), "unrelated"),
    "listed remote base": (*listed(UNREAD["remote base"]), "unrelated"),
    "script beside a deployment": (*edit(TREE | APP | DEPLOY | {"lint.sh": "yamllint a\n"}, "lint.sh", " a", " b"), "unrelated"),
    "Deployment beside a script": (*app(DEPLOYMENT, "web:1", "web:2", b=SCRIPT, c=JOB), "unrelated"),
    "documentation": (*added("docs/a.md", CLUSTER), "unrelated"),
    "CI": (*added(".github/workflows/lint.yaml", "on: push\njobs: {a: {steps: [{run: yamllint .}]}}\n"), "unrelated"),
    "output of plan": (*added("plan.json", ""), "unrelated"),
    "image of a Deployment": (*app(DEPLOYMENT, "web:1", "web:2", b=release()), "unrelated"),
    "map of a Deployment": (*app(MAP, "a: 1", "a: 2", b=release()), "unrelated"),
    "manifest beside a remote base": (*app(DEPLOYMENT, "web:1", "web:2", kustomization="resources: [a.yaml, 'https://example.org/a']"), "unrelated"),
    "comment beside a chart": (*app(release(), "spec:", "# note\nspec:"), "understood"),
    "interval of a chart": (*app(release(), "5m", "1h"), "understood"),
    "beside an encrypted variable": (ENCRYPTED, {"README.md": "Notes"}, "unrelated"),
    "unused encrypted variable": (*edit(ENCRYPTED, "site.yaml", "data:b", "data:c"), "unrelated"),
    "label beside an encrypted variable": (*edit(ENCRYPTED, "lab/all.yaml", WAVE, f"{WAVE}\n    a: b"), "understood"),
    "more workers": (*pool("replicas: 4", "replicas: 5"), "understood"),
    "new host": (*added("lab/host.yaml", HOST), "understood"),
    "new cluster": (*added("lab/south.yaml", CLUSTER.replace("homelab", "south")), "understood"),
    "listed chart": (*edit(TREE | LISTED | {"apps/a.yaml": release()}, "apps/a.yaml", "1.0.0", "2.0.0"), "unrelated"),
    "variable of a listed chart": (*edit(TREE | LISTED | {"apps/a.yaml": release(FROM_MAP), "lab/map.yaml": MAP}, "lab/map.yaml", "a: 1", "a: 2"), "unrelated"),
}  # fmt: skip


@pytest.mark.parametrize("case", UNREAD)
def test_change_that_may_reach_a_machine_is_unread(case: str, tmp_path: Path) -> None:
    found = of_files(compare(tmp_path, *UNREAD[case]))
    assert found.unread
    assert statuses(found).keys() == UNREAD[case][1].keys()
    assert "unread" in statuses(found).values()
    assert [text for text in outputs(found) if NONE in text] == []


@pytest.mark.deep
@pytest.mark.parametrize("case", UNREAD)
def test_what_has_not_changed_is_a_constant(case: str, tmp_path: Path) -> None:
    before, after = UNREAD[case]
    found = of_files(compare(tmp_path, before | after, {"README.md": "Notes"}))
    assert (found.exit, found.unread, found.clusters, found.insights) == (0, (), (), ())


@pytest.mark.parametrize("case", CLEAR)
def test_change_that_cannot_reach_a_machine_gets_the_all_clear(case: str, tmp_path: Path) -> None:
    before, after, status = CLEAR[case]
    found = of_files(compare(tmp_path, before, after))
    losing = [plan for plan in found.clusters if plan.pools or plan.removals]
    assert (found.exit, found.unread, losing, statuses(found)) == (0, (), [], dict.fromkeys(after, status))


@pytest.mark.parametrize("case", ASSUMED)
def test_all_clear_for_the_chart_of_an_application_states_its_assumption(case, tmp_path):
    plan = of_files(compare(tmp_path, *ASSUMED[case]))
    assert plan.unread == ()
    assert f"{NONE}; 1 application chart not rendered" in next(render_plan(plan, 200))[0]


@pytest.mark.deep
def test_plan_that_names_machines_states_the_assumption_too(tmp_path):
    before, after = ASSUMED["remote"]
    plan = of_files(compare(tmp_path, before, after | newer("workers")))
    assert plan.clusters
    assert "1 application chart not rendered (HelmRelease flux-system/shop)" in "".join(render_markdown(plan))


@pytest.mark.deep
def test_renamed_applier_is_one_warning_that_names_the_cluster(tmp_path: Path) -> None:
    tree = ENCRYPTED | {"by.yaml": FROM_SECRET.replace(", postBuild", f"{PRUNE}, postBuild")}
    (insight,) = of_files(compare(tmp_path, *edit(tree, "by.yaml", "name: lab", "name: machines"))).insights
    assert "may delete everything that it applied; this may affect Cluster" in insight.cause


@pytest.mark.deep
def test_unchanged_secret_is_no_warning_of_a_rollout(tmp_path: Path) -> None:
    found = compare(tmp_path, ENCRYPTED, newer("workers", text=ENCRYPTED["lab/all.yaml"]))
    assert found.rollouts_by_cluster
    assert [each for each in found.notices if each.rule == "unread"] == []


@pytest.mark.deep
def test_chart_of_the_repository_is_to_be_rendered_rather_than_listed(tmp_path: Path) -> None:
    notes = " ".join(compare(tmp_path, CHART, {"chart/values.yaml": "a: 1\n"}).not_checked_messages)
    assert "--helm" in notes
    assert "`unrelated`" not in notes


def test_listed_path_hides_no_machine_that_is_seen_to_be_replaced(tmp_path: Path) -> None:
    assert compare(tmp_path, TREE | APP | {SETTINGS: "unrelated: [lab]"}, newer("workers")).rollouts_by_cluster


def test_path_can_also_be_listed_for_one_call(tmp_path: Path) -> None:
    assert compare(tmp_path, *UNREAD["new chart"]).unevaluated_by_cluster
    assert analyze_git_range(str(tmp_path), "HEAD", unrelated=("apps",)).unevaluated_by_cluster == {}


def test_each_file_has_its_own_status_and_the_text_lists_them_on_request(tmp_path: Path) -> None:
    after = newer("workers") | {"apps/web.yaml": DEPLOYMENT.replace(":1", ":2"), "apps/a*b.yaml": release()}
    found = of_files(compare(tmp_path, TREE | APP, after))
    assert statuses(found) == {"apps/a*b.yaml": "unread", "apps/web.yaml": "unrelated", "lab/all.yaml": "understood"}
    for files in (False, True):
        texts = [line for line, _ in render_plan(found, 200, files=files)], list(render_markdown(found, files=files))
        assert [any("apps/web.yaml" in line for line in text) for text in texts] == [files, files]
    assert "| apps/a\\*b.yaml | unread |" in "\n".join(render_markdown(found, files=True))


@pytest.mark.parametrize("commits", ["HEAD~", "HEAD~.."])
def test_deleted_file_symlink_and_submodule_are_accounted_for(commits: str, tmp_path: Path) -> None:
    written(tmp_path, TREE | APP | {"shared/host.yaml": HOST, "NOTES.md": "a"})
    (tmp_path / "lab/host.yaml").symlink_to("../shared/host.yaml")
    (tmp_path / "vendor").mkdir()
    committed(tmp_path)
    for digit in "12":
        git(tmp_path, "update-index", "--add", "--cacheinfo", f"160000,{digit * 40},vendor")
        git(tmp_path, "commit", "-qam", "x")
        written(tmp_path, {"shared/host.yaml": HOST.replace("address: a", "address: b")})
        (tmp_path / "NOTES.md").unlink(missing_ok=True)
    found = of_files(analyze_git_range(str(tmp_path), commits))
    assert statuses(found) == {"NOTES.md": "unrelated", "shared/host.yaml": "unread", "vendor": "unread"}


@pytest.mark.deep
def test_file_name_that_is_not_unicode_is_printed(tmp_path: Path) -> None:
    found = of_files(compare(tmp_path, *added("a\udcff", "text")))
    assert all("udcff" in text for text in outputs(found))


def test_change_outside_the_folder_is_unread(tmp_path: Path) -> None:
    committed(written(tmp_path, TREE | APP))
    written(tmp_path, {"by.yaml": flux("lab", "lab", ", patches: [a]")})
    assert statuses(of_files(analyze_git_range(str(tmp_path / "lab"), "HEAD"))) == {"by.yaml": "unread"}


CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nname: lab\nversion: 1.0.0\n",
    "chart/templates/all.yaml": CLUSTER,
    "app.yaml": application(source="path: chart"),
}
LOCAL = release().replace("chart: capi-cluster", "chart: ./chart").replace("HelmRepository", "GitRepository")
LIBRARY = {
    "chart/Chart.yaml": CHART["chart/Chart.yaml"] + "dependencies: [{name: a, version: '>=1.0.0'}]\n",
    "chart/charts/a/Chart.yaml": "apiVersion: v2\nname: a\nversion: 2.0.0\n",
}


@pytest.mark.parametrize(
    ("more", "after", "status"),
    [
        ({}, {"chart/values.yaml": "a: 1\n"}, "understood"),
        ({}, {"chart/templates/new.yaml": release()}, "unread"),
        ({}, {"chart/crds/host.yaml": HOST}, "unread"),
        ({"chart/templates/a.tpl": '{{ if lookup "v1" "Secret" "a" "b" }}{{ end }}'}, {"chart/values.yaml": "a: 1"}, "unread"),
        (LIBRARY, {"chart/Chart.yaml": LIBRARY["chart/Chart.yaml"].replace(">=1", ">=2")}, "unread"),
        ({"app.yaml": LOCAL}, {"chart/Chart.yaml": CHART["chart/Chart.yaml"].replace("1.0.0", "1.0.1")}, "unread"),
    ],
    ids=["values", "untracked template", "not rendered", "lookup", "dependency", "version under Flux"],
)  # fmt: skip
def test_rendered_chart_is_understood_unless_helm_sees_less_than_the_applier(
    more, after, status, tool, tmp_path
) -> None:
    written(committed(written(tmp_path, CHART | more)), after)
    assert statuses(of_files(analyze_git_range(str(tmp_path), "HEAD", tool("helm")))) == dict.fromkeys(after, status)


@pytest.mark.parametrize(
    ("action", "values", "status"),
    [
        ('now | date "20060102"', "a: 1", "unread"),
        ("(now).Year", "a: 1", "unread"),
        ("randInt 0 2", "a: 1", "unread"),
        ('tpl (.Values.a | default "") .', "a: '{{ now.Year }}'", "unread"),
        ('.Values.date | default "now"', "a: now", "understood"),
        ("/* for now */", "a: 1", "understood"),
    ],
)
def test_chart_that_reads_the_clock_gets_no_all_clear(action, values, status, tool, tmp_path) -> None:
    committed(written(tmp_path, CHART | {"chart/templates/a.yaml": "# {{" + action + "}}\n"}))
    written(tmp_path, {"chart/values.yaml": values})
    assert statuses(of_files(analyze_git_range(str(tmp_path), "HEAD", tool("helm")))) == {"chart/values.yaml": status}
