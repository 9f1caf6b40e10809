"""Check that the kustomize plugin ksops can decrypt the files that its generator lists.

Argo CD runs the plugin only if its kustomize build options allow that. Flux never runs it.
"""

from collections.abc import Iterator

from workflows.verify import shell
from workflows.verify.appliers.argo_cds import ARGO_CD_CONFIG_MAP
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.kustomize.generators import FUNCTION_ANNOTATION, encrypted_files
from workflows.verify.objects import Object
from workflows.verify.tree import BUILD_OPTIONS_KEY, Tree

PLUGIN_FLAGS = ("--enable-alpha-plugins", "--enable-exec")
MISSING_FLAGS_EFFECT = "without them kustomize leaves the Secrets out, and `kubectl kustomize` still exits with code 0"


def check_ksops_generator(tree: Tree, applier: Applier, generator: Object) -> Iterator[VerifyFinding]:
    """Check that a ksops generator's files exist, and that the tool that builds it can run the plugin."""
    for entry, path in encrypted_files(generator):
        if tree.document_cache.read_text(path) is None:
            yield make_error("secret-build", generator, entry.place, f"lists {entry.value}, which does not exist")

    if applier.flux_manifest:
        text = "Flux runs no exec generators, expected the encrypted files in `resources` and spec.decryption"
        yield make_error("secret-build", generator, generator.root.place, text)
    elif FUNCTION_ANNOTATION in generator.root.entries("metadata", "annotations"):
        folder = next(build.folder for build in applier.builds if generator in build.ksops_generators)
        yield from _check_build_options(tree, applier, generator, folder)


def _check_build_options(tree: Tree, applier: Applier, generator: Object, folder: str) -> Iterator[VerifyFinding]:
    """Check that each Argo CD instance that may build the generator runs kustomize with plugins enabled."""
    flags = " ".join(PLUGIN_FLAGS)
    command = f"kustomize build {flags} {shell.quote_path(folder)} | grep -A3 'kind: Secret'"
    for argo_cd in tree.argo_cd_instances.find_instances(applier, generator):
        options = tree.argo_cd_instances.find_setting_definitions(argo_cd, BUILD_OPTIONS_KEY)
        if not options:
            text = (
                f"Argo CD must build with {flags}, and no {BUILD_OPTIONS_KEY} is in this tree to see it: "
                f"{MISSING_FLAGS_EFFECT}"
            )
            yield make_warning("secret-build", generator, generator.root.place, text, next=command)
        elif not all(flag in str(options[0].value).split() for flag in PLUGIN_FLAGS):
            actual = options[0].value
            text = f"{BUILD_OPTIONS_KEY} is {actual!r}, must hold {flags}, for {generator}: {MISSING_FLAGS_EFFECT}"
            yield make_error("secret-build", ARGO_CD_CONFIG_MAP, options[0].place, text, next=command)
