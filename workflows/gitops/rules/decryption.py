"""Check that the tool that applies each encrypted Secret also decrypts it.

A Secret that sops has encrypted needs one of two setups. Flux decrypts it if the Kustomization has
`decryption.provider: sops`. Argo CD decrypts nothing itself, so the file must be listed in a generator of the kustomize
plugin ksops, and Argo CD must run kustomize with plugins enabled.

A folder `has_external_flux` if Flux applies it through an object outside this repository. Its decryption settings are
then unknown, and are not reported as missing.
"""

from collections.abc import Iterator

from workflows.gitops.appliers.model import Applier
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.kustomize.generators import FUNCTION_ANNOTATION, KSOPS_KIND, encrypted_files
from workflows.gitops.objects import Object
from workflows.gitops.rules.plaintext import list_generator_files
from workflows.gitops.rules.secret_values import is_encrypted
from workflows.gitops.tree import BUILD_OPTIONS_KEY, Tree
from workflows.manifests.argocd import ARGO_CD_CONFIG_MAP
from workflows.terminal import shell

_USE_SOPS_HINT = "its Kustomization must have decryption.provider: sops"
_USE_KSOPS_HINT = "kustomize decrypts nothing, it must be in `secretFrom` of a ksops generator instead"

_PLUGIN_FLAGS = ("--enable-alpha-plugins", "--enable-exec")
_MISSING_FLAGS_EFFECT = "without them kustomize leaves the Secrets out, and `kubectl kustomize` still exits with code 0"


def check_decryption(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding for each encrypted Secret that would not reach the cluster decrypted."""
    yield from _check_raw_objects(tree)

    gitops_folders = set()
    for applier in tree.appliers:
        if applier.manifest:
            gitops_folders |= applier.kustomize_folders

    for applier in tree.checked_appliers:
        for generator in applier.ksops_generators:
            yield from _check_ksops_generator(tree, applier, generator)
        # A folder that Argo CD or Flux applies is judged by their settings, whatever else includes it.
        skipped_folders = set() if applier.manifest else gitops_folders
        yield from _check_secret_generators(tree, applier, skipped_folders)


def _check_raw_objects(tree: Tree) -> Iterator[VerifyFinding]:
    """Check the encrypted Secrets that no ksops generator lists, and the generators that no kustomization lists."""
    appliers_by_file = _appliers_by_file(tree)
    used_generator_places = set()
    decrypted_files: set[str] = set()
    for applier in tree.appliers:
        for generator in applier.ksops_generators:
            used_generator_places.add(generator.root.place)
            decrypted_files.update(path for _, path in encrypted_files(generator))

    checked_appliers = set(tree.checked_appliers)
    for item in tree.raw_objects:
        if item.kind == "Secret" and item.root.at("sops") and item.file_path not in decrypted_files:
            yield from _check_encrypted_secret(checked_appliers, item, appliers_by_file.get(item.file_path, []))
        if (item.kind, item.group) == KSOPS_KIND and item.root.place not in used_generator_places:
            text = "is in `generators` of no kustomization, must be: its Secrets are not made at all"
            yield make_error("secret-build", item, item.root.place, text)


def _appliers_by_file(tree: Tree) -> dict[str, list[Applier]]:
    appliers: dict[str, list[Applier]] = {}
    for applier in tree.appliers:
        for path in {item.file_path for item in applier.objects}:
            appliers.setdefault(path, []).append(applier)
    return appliers


def _check_secret_generators(tree: Tree, applier: Applier, skipped_folders: set[str]) -> Iterator[VerifyFinding]:
    """Yield a finding for each encrypted file that a secretGenerator reads as it is. Only Flux can decrypt those."""
    if applier.has_external_flux:
        return
    if applier.flux_manifest and _has_sops_decryption(applier.flux_manifest):
        return

    entries = []
    for folder in sorted(applier.kustomize_folders - skipped_folders):
        if kustomization := tree.document_cache.read_kustomization(folder):
            entries += kustomization.items("secretGenerator")

    for entry in entries:
        for node, file in list_generator_files(entry):
            text = tree.document_cache.read_text(file)
            if text and is_encrypted(text):
                remedy = _USE_SOPS_HINT if applier.flux_manifest else _USE_KSOPS_HINT
                message = f"{node.value} is included without being decrypted: {remedy}"
                # The repository does not show what applies a plain folder. It may be Flux, with decryption.
                make_finding = make_error if applier.manifest else make_warning
                yield make_finding("secret-build", f"secretGenerator {entry.text('name')}", node.place, message)


def _uses_flux(applier: Applier) -> bool:
    return applier.flux_manifest is not None or applier.has_external_flux


def _has_sops_decryption(flux_object: Object) -> bool:
    return flux_object.root.text("spec", "decryption", "provider") == "sops"


def _check_encrypted_secret(
    checked_appliers: set[Applier], secret: Object, appliers: list[Applier]
) -> Iterator[VerifyFinding]:
    """Yield errors for an encrypted Secret that is in no build, or that would be applied without being decrypted.

    `appliers` are those that include its file. The rules run twice, for the deployed manifests and for the others, and
    `checked_appliers` are those of the current pass.
    """
    # If Argo CD or Flux applies the file, a plain folder that also contains it is irrelevant.
    gitops_appliers = [applier for applier in appliers if applier.manifest]
    candidates = gitops_appliers or appliers
    relevant_appliers = [applier for applier in candidates if applier in checked_appliers]

    if not appliers and checked_appliers:
        text = "is encrypted and in no build, must be in `files` of a ksops generator (with Flux: in `resources`)"
        yield make_error("secret-build", secret, secret.place("sops"), text)
    elif not all(_uses_flux(applier) for applier in relevant_appliers):
        text = "is applied still encrypted, must be in `files` of a ksops generator instead: Argo CD decrypts nothing"
        yield make_error("secret-build", secret, secret.place("sops"), text)

    for applier in relevant_appliers:
        flux_object = applier.flux_manifest
        if flux_object is not None and not _has_sops_decryption(flux_object):
            text = f"applies {secret} still encrypted, must have decryption.provider: sops"
            yield make_error("secret-build", flux_object, flux_object.place("spec", "decryption"), text)


def _check_ksops_generator(tree: Tree, applier: Applier, generator: Object) -> Iterator[VerifyFinding]:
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
    flags = " ".join(_PLUGIN_FLAGS)
    command = f"kustomize build {flags} {shell.quote_path(folder)} | grep -A3 'kind: Secret'"
    for argo_cd in tree.argo_cd_instances.find_instances(applier, generator):
        options = tree.argo_cd_instances.find_setting_definitions(argo_cd, BUILD_OPTIONS_KEY)
        if not options:
            text = (
                f"Argo CD must build with {flags}, and no {BUILD_OPTIONS_KEY} is in this tree to see it: "
                f"{_MISSING_FLAGS_EFFECT}"
            )
            yield make_warning("secret-build", generator, generator.root.place, text, next=command)
        elif not all(flag in str(options[0].value).split() for flag in _PLUGIN_FLAGS):
            actual = options[0].value
            text = f"{BUILD_OPTIONS_KEY} is {actual!r}, must hold {flags}, for {generator}: {_MISSING_FLAGS_EFFECT}"
            yield make_error("secret-build", ARGO_CD_CONFIG_MAP, options[0].place, text, next=command)
