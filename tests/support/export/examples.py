"""The examples of the GitOps page."""

import re
from pathlib import Path

PAGE = (Path(__file__).parents[3] / "docs/gitops.md").read_text(encoding="utf-8")
EXAMPLES: dict[str, str] = {
    name: re.findall(r"```yaml\n(.*?)```", PAGE.partition(f"\n## {name}\n")[2], re.DOTALL)[0]
    for name in ("Argo CD", "Flux")
}
