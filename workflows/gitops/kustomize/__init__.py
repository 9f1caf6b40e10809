"""A reimplementation of `kustomize build` and its errors that keeps the file and line of every value.

kustomize itself keeps no locations. The tests compare both on randomly generated trees. Start at `builder`. `limits`
reports the features that it lacks, and `fallback` hands such a build, as a `private_copy`, to the real program.
"""
