"""Export the drill of a config file with hooks."""

from pathlib import Path
from typing import Any

from tests.support.export.hooked import written
from workflows import Site
from workflows.manifests.hooks import templates
from workflows.template import build_drill_template

OWN = "USER-CODE"
KINDS = f"""
    from hera.workflows import models
    @script()
    def hook(dry_run=""):
        print("{OWN}")
    probe = models.Probe(exec=models.ExecAction(command=["{OWN}"]))
    box = Container(
        name="box", command=["{OWN}"], args=["{OWN}", "{{{{retries}}}}"], startup_probe=probe,
        lifecycle=models.Lifecycle(post_start=models.LifecycleHandler(exec=probe.exec)),
        init_containers=[UserContainer(name="first", image="a:1", command=["{OWN}"], mirror_volume_mounts=True)],
        sidecars=[UserContainer(name="side", image="a:1", args=["{OWN}"])],
        synchronization=models.Synchronization(mutexes=[models.Mutex(name="{OWN}")]),
    )
    shell = Script(name="shell", command=["sh"], source="{OWN}")
    group = ContainerSet(name="group", containers=[ContainerNode(name="main", image="a:1", command=["{OWN}"])])
    patched = Container(name="patched", command=["a"], pod_spec_patch='containers: [{{name: main, command: [{OWN}]}}]')
    resource = Resource(name="resource", action="get", manifest="{{kind: Pod, metadata: {{name: {OWN}}}}}")
    status = Container(name="status", command=["a"], env=[Env(name="A", value="{{{{workflow.status}}}}")])
"""


def site_with(folder: Path, given: Any, code: str = KINDS, **more: Any) -> Site:
    return Site.load(written(folder, given, code, **more))


def drill_of(site: Site) -> Any:
    return build_drill_template(site, templates.build_templates(site))
