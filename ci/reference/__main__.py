"""Rewrite the generated pages and schemas. Run it in the root of the repository."""

from pathlib import Path

from ci.reference import PAGES

if __name__ == "__main__":
    for name, regenerate in PAGES.items():
        path = Path(name)
        path.write_text(regenerate(path.read_text(encoding="utf-8")), encoding="utf-8")
