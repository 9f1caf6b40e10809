"""The output formats of verify. They have their own module so that the CLI can load them without the renderers."""

from enum import StrEnum


class Form(StrEnum):
    TABLE = "table"
    JSON = "json"
    SARIF = "sarif"
    GITHUB = "github"
