"""Find the OS image of a TinkerbellMachineTemplate.

The address is either a line `IMG_URL: ADDRESS` in an inline template, or a format whose variables, such as
`{{.OSDistro}}`, are filled in from the `imageLookup*` fields.
"""

import re
from collections.abc import Iterator

from guards.judge.required_image import RequiredImage, image_at_address
from guards.judge.successor import ConfigObject
from guards.shared.located import YamlNode

_TINKERBELL_IMAGE_URL = re.compile(r"""^\s*IMG_URL:\s*["']?([^\s"'{}]+)["']?\s*$""", re.MULTILINE)
_TINKERBELL_VARIABLE = re.compile(r"\{\{ *\.(?P<name>\w+) *\}\}")
_TINKERBELL_FORMAT = "{{.BaseRegistry}}/{{.OSDistro}}-{{.OSVersion}}:{{.KubernetesVersion}}.gz"


def tinkerbell_images(template: ConfigObject, version: str) -> Iterator[RequiredImage]:
    """Yield the image of a Tinkerbell template, unless a part of its address comes from the cluster or the hardware.

    Source: controller/machine/template.go of the provider.
    """
    spec = template.spec
    if inline_template := spec.at("templateOverride") or spec.at("templateInline"):
        for address in _TINKERBELL_IMAGE_URL.findall(inline_template.text()):
            yield RequiredImage("OS image", template, inline_template, image_at_address(address))
        return

    registry = spec.at("imageLookupBaseRegistry")
    yaml_node = spec.at("imageLookupFormat") or registry
    if not yaml_node:
        return
    address = _tinkerbell_address(spec, version)
    if "{" in address:
        return  # a variable has no value in this template

    # If the template sets only the registry, the TinkerbellCluster may set another format than the default.
    is_format_known = yaml_node is not registry
    yield RequiredImage("OS image", template, yaml_node, image_at_address(address), is_certain=is_format_known)


def _tinkerbell_address(spec: YamlNode, version: str) -> str:
    """Fill in the lookup format. A variable without a value stays as it is."""
    values = {
        "BaseRegistry": spec.text("imageLookupBaseRegistry"),
        "OSDistro": spec.text("imageLookupOSDistro").lower(),
        "OSVersion": spec.text("imageLookupOSVersion").replace(".", ""),
        "KubernetesVersion": version,
    }

    def fill_in(variable: re.Match[str]) -> str:
        return values.get(variable["name"]) or variable.group()

    lookup_format = spec.text("imageLookupFormat") or _TINKERBELL_FORMAT
    return _TINKERBELL_VARIABLE.sub(fill_in, lookup_format)
