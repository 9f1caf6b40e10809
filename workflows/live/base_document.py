"""The base class of everything that `-o json` prints."""

from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel


class Document(BaseModel):
    """Base class of the machine-readable output documents: immutable, with camelCase keys."""

    model_config = ConfigDict(
        frozen=True,
        alias_generator=to_camel,
        populate_by_name=True,
        use_attribute_docstrings=True,  # they become schema descriptions
        json_schema_serialization_defaults_required=True,  # fields with defaults are always printed
    )
