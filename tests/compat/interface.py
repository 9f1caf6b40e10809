"""Describe the public interface of whichever `guards` and `workflows` are importable, and compare two descriptions.

An interface maps the name of each element (a flag, a config key, an exported object) to its traits. A later version
may add elements and traits, except traits that start with "requires": those it may only drop.
"""

import inspect
import json
import pkgutil
import re
import tomllib
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import chdir, closing
from importlib import import_module
from pathlib import Path
from typing import Any

import yaml
from hera.workflows import Steps, Workflow
from typer.main import get_command
from typer.testing import CliRunner

Interface = dict[str, list[str]]
Traits = Iterator[tuple[str, str]]

UNTIDY_PATCH = "machine:   # Größe\n     nodeLabels: {z: 'yes', a: '007'} \n\n"
"""A badly formatted Talos config patch that the exporter must keep unchanged.

Providers compare patches as text, so reformatting one would replace machines.
"""

DOCUMENTED_TEMPLATES = {"preflight", "control-plane", "workers", "report", "wait-for-approval"}
"""The names of the Workflow step templates that the documentation mentions.

The templates that wrap them are not public.
"""


def collect(*sources: Traits) -> Interface:
    found = defaultdict(set)
    for source in sources:
        for element, trait in source:
            found[element].add(trait)
    return {element: sorted(found[element] - {""}) for element in sorted(found)}


def breaks(released: Interface, current: Interface) -> Iterator[str]:
    """Yield every difference that is a breaking change for users of the release."""
    for element, traits in released.items():
        if element not in current:
            yield f"{element}: removed"
            continue
        for trait in sorted(set(traits) ^ set(current[element])):
            if trait.startswith("requires") != (trait in traits):
                yield f"{element}: {'lost' if trait in traits else 'now'} {trait}"


def cli(*arguments: object, code: int = 0) -> Any:
    result = CliRunner().invoke(import_module("workflows.cli").app, [*map(str, arguments)], catch_exceptions=False)
    assert result.exit_code == code, f"{arguments}: {result.output}"
    return json.loads(result.stdout)


def root_command() -> Any:
    return get_command(import_module("workflows.cli").app)


def commands(command: Any, name: str = "cli") -> Traits:
    yield name, ""
    positional = [each for each in command.params if each.param_type_name == "argument"]
    for each in command.params:
        first, *aliases = [f"${positional.index(each) + 1}"] if each in positional else each.opts + each.secondary_opts
        traits = [*aliases, "switch" if getattr(each, "is_flag", False) else "value"]
        if each.required:
            yield name, f"requires {first}"
        elif each.default not in (None, False):
            traits.append(f"default {each.default}")
        if "|" in (each.metavar or ""):
            traits += [f"choice {choice}" for choice in each.metavar.split("|")]
        members = getattr(each.type_descriptor.annotation, "__members__", {})
        traits += [f"choice {member.value}" for member in members.values()]
        yield from ((f"{name} {first}", trait) for trait in traits)
    for word, subcommand in getattr(command, "commands", {}).items():
        yield from commands(subcommand, f"{name} {word}")


def exit_codes() -> Traits:
    yield from (("exit codes", str(code.value)) for code in import_module("guards.exits").Exit)


def shape(name: str, value: Any) -> Traits:
    """Yield the keys of a JSON document with their types."""
    if isinstance(value, list):
        for each in value:
            yield from shape(f"{name}[]", each)
    elif isinstance(value, dict):
        for key, each in value.items():
            yield name, key if each is None else f"{key}:{type(each).__name__}"
            yield name, key
            yield from shape(f"{name}.{key}", each)


def rehearsals() -> Traits:
    listed = cli("rehearse", "-o", "json")
    yield from (("rehearsals", f"{each['name']}:{each['exit']}") for each in listed)
    yield from shape("json rehearsals", listed)
    yield from shape("json rehearse", cli("rehearse", "second-failure", "-o", "json", code=3))


def schema(name: str, node: Any, definitions: dict[str, Any], *, is_input: bool) -> Traits:
    if not isinstance(node, dict):
        return
    if reference := node.get("$ref", "").rpartition("/")[2]:
        others = {key: value for key, value in definitions.items() if key != reference}  # ends a recursion
        yield from schema(name, definitions.get(reference), others, is_input=is_input)
    for each in (*node.get("anyOf", ()), *node.get("oneOf", ()), *node.get("allOf", ()), node.get("items")):
        yield from schema(name, each, definitions, is_input=is_input)
    yield name, "" if node.get("type", "null") == "null" else str(node["type"])
    yield from ((name, f"choice {choice}") for choice in node.get("enum", ()))
    if is_input and isinstance(node.get("default"), str | int | float):
        yield name, f"default {node['default']}"
    if is_input and "properties" in node:
        yield f"{name}{{}}", ""
        yield from ((f"{name}{{}}", f"requires {key}") for key in node.get("required", ()))
    for key, each in {"*": node.get("additionalProperties"), **node.get("properties", {})}.items():
        yield from schema(f"{name}.{key}", each, definitions, is_input=is_input)


def schemas() -> Traits:
    config, status = cli("schema"), cli("schema", "status")
    yield from schema("status", status, status["$defs"], is_input=False)
    yield from schema("config", config, config["$defs"], is_input=True)


def packaging(checkout: Path) -> Traits:
    project = tomllib.loads((checkout / "pyproject.toml").read_text())["project"]
    yield from (("console scripts", name) for name in project.get("scripts", ()))


def documented_names(checkout: Path) -> set[str]:
    """Find the Python names that the two packages export, or that the docs and examples import or quote."""
    names = set()
    for package in ("guards", "workflows"):
        names.update(f"{package}.{name}" for name in getattr(import_module(package), "__all__", ()))
    for path in (checkout / "README.md", *checkout.glob("docs/*.md"), *checkout.glob("examples/*.py")):
        text = path.read_text()
        names.update(re.findall(r"`((?:guards|workflows)\.[\w.]+)`", text))
        for module, imported in re.findall(r"from ((?:guards|workflows)[\w.]*) import (\w[\w, ]*)", text):
            names.update(f"{module}.{name.strip()}" for name in imported.split(","))
    return names


def signature(name: str, thing: Any) -> Traits:
    yield name, ""
    if not callable(thing) or (isinstance(thing, type) and issubclass(thing, Exception | dict)):
        return
    if getattr(thing, "__bases__", ()) == (str,):  # such as `Unchecked`, which has no signature of its own
        return
    for position, each in enumerate(inspect.signature(thing).parameters.values()):
        yield name, each.name
        if each.kind is each.POSITIONAL_OR_KEYWORD:
            yield name, f"{each.name}@{position}"
        if isinstance(each.default, str | int | float | None):
            yield name, f"{each.name}={each.default!r}"
        elif each.default is each.empty and each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            yield name, f"requires {each.name}"


def python_api(names: Iterable[str]) -> Traits:
    for name in names:
        try:
            thing = pkgutil.resolve_name(name)
        except ImportError, AttributeError:
            continue
        yield from signature(f"python {name}", thing)
        ours = [base for base in getattr(thing, "__mro__", ()) if base.__module__.startswith(("guards", "workflows"))]
        for member in {key for base in ours for key in vars(base) if not key.startswith(("_", "model_"))}:
            yield from signature(f"python {name}.{member}", getattr(thing, member, None))


def workflow_template(name: str, spec: dict[str, Any]) -> Traits:
    """Yield the public interface of a WorkflowTemplate: its mutex, its parameters and its documented step templates."""
    yield name, f"lock {json.dumps(spec.get('synchronization'), sort_keys=True)}"
    for each in spec.get("arguments", {}).get("parameters", ()):
        yield name, each["name"]
        yield name, f"{each['name']}={each['value']}" if "value" in each else f"requires {each['name']}"
        yield from ((name, f"{each['name']} choice {choice}") for choice in each.get("enum", ()))
    for template in spec["templates"]:
        if template["name"] in DOCUMENTED_TEMPLATES:
            yield f"{name} {template['name']}", ""


def exported(name: str, config: str, folder: Path) -> Traits:
    folder.mkdir()
    (folder / "rollout.yaml").write_text(config, encoding="utf-8")
    yield from shape("json export", cli("export", "--site", folder / "rollout.yaml", "-o", "json"))
    for path in folder.glob("overlay/**/*.yaml"):
        yield f"{name} files", path.relative_to(folder / "overlay").as_posix()
        for item in yaml.load_all(path.read_bytes(), yaml.CSafeLoader):
            if "metadata" not in item:
                continue
            identity = f"{item['kind']}/{item['metadata']['name']}"
            yield f"{name} objects", identity
            if item["kind"] == "WorkflowTemplate":
                yield from workflow_template(f"{name} {identity}", item["spec"])
            if item["kind"] == "CustomResourceDefinition":
                for version in item["spec"]["versions"]:
                    fields = version["schema"]["openAPIV3Schema"]
                    yield from schema(f"{name} {identity} {version['name']}", fields, {}, is_input=True)


def exports(config: str, scratch: Path) -> Traits:
    """Yield the interface of the manifests exported from this rollout.yaml text.

    The config is exported twice: unchanged, and `with_options`.
    """
    example = scratch / "example"
    yield from exported("export", config, example)
    submit = "submit", "--site", example / "rollout.yaml", "--scope", "workers", "--dry-run", "client", "-o", "json"
    yield from shape("json submit", cli(*submit))
    (pool,) = example.glob("overlay/**/talos-control-plane.yaml")
    pool.write_text(pool.read_text().replace("maxSurge: 0", "maxSurge: 1"))
    with chdir(example):
        verified = cli("verify", "overlay", "-o", "json", code=3)
    yield from shape("json verify", verified)

    yield from exported("export+options", with_options(config), scratch / "options")


def with_options(config: str) -> str:
    """Return a config file with the backstop, remediation and a badly formatted Talos patch added."""
    changed = yaml.safe_load(config) | {"backstop": True, "remediation": {"enabled": True}}
    for pool in (changed["clusters"][0]["controlPlane"], *changed["clusters"][0]["workers"]):
        pool.setdefault("strategicPatches", []).append(UNTIDY_PATCH)
    return yaml.safe_dump(changed, sort_keys=False)


def cluster_api_objects(config: str, folder: Path) -> dict[str, Any]:
    """Export a config file into a new folder, and return its Cluster API objects by KIND/NAME."""
    folder.mkdir()
    (folder / "rollout.yaml").write_text(config, encoding="utf-8")
    cli("export", "--site", folder / "rollout.yaml", "-o", "json")
    objects = {}
    for path in sorted(folder.glob("overlay/**/*.yaml")):
        for item in yaml.load_all(path.read_bytes(), yaml.CSafeLoader):
            if "metadata" in item and "cluster.x-k8s.io/" in item["apiVersion"]:
                objects[f"{item['kind']}/{item['metadata']['name']}"] = item
    return objects


def workflow(name: str, manifest: dict[str, Any]) -> Traits:
    """Yield the fields of a submitted Workflow that label selectors, RBAC and the installed
    WorkflowTemplate depend on.
    """
    metadata, spec = manifest["metadata"], manifest["spec"]
    yield from ((name, f"{key}={metadata[key]}") for key in ("generateName", "namespace"))
    yield from ((name, f"label {key}={value}") for key, value in metadata["labels"].items())
    yield from ((name, f"annotation {key}") for key in metadata["annotations"])
    yield name, f"template {spec['workflowTemplateRef']['name']}"
    yield from ((name, f"requires spec.{key}") for key in spec)  # `templateReferencing: Strict` rejects most fields
    yield from ((name, f"argument {each['name']}={each['value']}") for each in spec["arguments"]["parameters"])


def library(path: Path) -> Traits:
    """Yield the observable results of calling the Python API: `submit`, against a fake API server, and the `hera_*`
    functions.
    """
    workflows, fakeapi = import_module("workflows"), import_module("tests.support.cli.fakeapi")
    arguments = path, "default/homelab", {"scope": "workers", "workersTimeout": "90m", "acknowledge": True}
    with closing(fakeapi.FakeApi()) as api:
        run = workflows.submit(*arguments, kubeconfig=fakeapi.kubeconfig(path.with_name("kubeconfig"), api.url))
        (posted,) = api.posts()
    yield from workflow("call submit request", posted)
    yield from (("call submit", f"{key}={getattr(run, key)}") for key in ("name", "namespace", "dry_run"))

    one_run, template = workflows.hera_workflow(*arguments), workflows.hera_workflow_template(path)
    backstop, cron = workflows.hera_backstop(path)
    for function, each in zip(
        ("hera_workflow", "hera_workflow_template", "hera_backstop[0]", "hera_backstop[1]"),
        (one_run, template, backstop, cron),
        strict=True,
    ):
        yield f"call {function}", f"{type(each).__name__} {each.namespace}/{each.name or each.generate_name}"
    yield from workflow("call hera_workflow", one_run.to_dict())
    yield from workflow_template("call hera_workflow_template", template.to_dict()["spec"])
    yield "call hera_workflow_template", f"entrypoint {template.entrypoint}"


def own_workflow(path: Path) -> Traits:
    """Yield what the other steps of a user's Workflow can rely on from `rollout` and `mutex`."""
    workflows = import_module("workflows")
    with Workflow(name="own", namespace="argo", entrypoint="all") as own, Steps(name="all"):
        step = workflows.rollout(path, "homelab", {"scope": "workers"})
    (template,) = (template for template in own.to_dict()["spec"]["templates"] if template["name"] != "all")
    yield "call rollout", f"{type(step).__name__} {step.name}"
    yield "call rollout", f"account {template['serviceAccountName']}"
    for output in template["outputs"]["parameters"]:
        yield "call rollout", f"outputs.{output['name']}"
    for mutex in workflows.mutex(path, "homelab").mutexes:
        yield "call mutex", f"{mutex.namespace}/{mutex.name}"


def enforced_site(config: str, folder: Path) -> Traits:
    """Yield the interface of the exported manifests and the Python API for a config that uses every feature of enforce
    mode.
    """
    yield from exported("export+enforce", config, folder)
    yield from library(folder / "rollout.yaml")
    yield from own_workflow(folder / "rollout.yaml")


def describe(checkout: Path, configs: dict[str, str], names: Iterable[str], scratch: Path) -> Interface:
    """Return the public interface of a checkout: CLI, schemas, packaging, Python API and exported manifests.

    `configs` holds the content of `rollout.yaml` and of `enforced.yaml`.
    """
    static = commands(root_command()), exit_codes(), schemas(), packaging(checkout), python_api(names)
    enforced = enforced_site(configs["enforced.yaml"], scratch / "enforced")
    return collect(*static, rehearsals(), exports(configs["rollout.yaml"], scratch), enforced)
