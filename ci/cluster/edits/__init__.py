"""Record what the real API server and controllers do with edits of pools and templates, as the oracle for `plan`.

`values` and `generate` derive manifests and edits from the CRD schemas. `subjects` applies an edit and reads the
verdict, through `client`. `schemas` exports the schemas for the product, and `record` puts it all together.
"""
