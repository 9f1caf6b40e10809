"""The commands and examples of the installation page and the GitOps page."""

import re
from pathlib import Path

DOCS = Path(__file__).parents[3] / "docs"


def blocks(page: str, heading: str, language: str) -> list[str]:
    """Return the code blocks between a heading and the next one of any level."""
    text = (DOCS / page).read_text(encoding="utf-8")
    (section,) = re.findall(rf"^#+ {re.escape(heading)}\n(.*?)(?=^##+ |\Z)", text, re.DOTALL | re.MULTILINE)
    return re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)


def commands(heading: str, page: str = "install.md") -> list[str]:
    """Return the shell lines under a heading, without their comments."""
    lines = "".join(blocks(page, heading, "sh")).splitlines()
    return [line.partition("  #")[0].strip() for line in lines]


_WRITE_APPLICATIONS, _ARGO_CD_SCRIPT = blocks("gitops.md", "Argo CD", "sh")
_PUSH, PATCH_HEALTH_CHECKS, _APPLY_APPLICATIONS = _ARGO_CD_SCRIPT.splitlines()
CREATE_APPLICATIONS = _WRITE_APPLICATIONS + _APPLY_APPLICATIONS
_APPLICATIONS = _WRITE_APPLICATIONS.partition("<<EOF\n")[2].removesuffix("EOF\n")
(_APPLICATION_SET,) = blocks("gitops.md", "An ApplicationSet for your clusters", "yaml")
EXAMPLES: dict[str, str] = {
    "Argo CD": "---\n".join([_APPLICATIONS.replace("$REPO", "https://git.example.org/home.git"), _APPLICATION_SET]),
    "Flux": blocks("gitops.md", "Flux", "yaml")[0],
}
