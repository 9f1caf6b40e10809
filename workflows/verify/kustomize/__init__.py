"""A reimplementation of `kustomize build` and its errors that keeps the file and line of every value.

kustomize itself keeps no locations. The tests compare both on randomly generated trees. `fallback` hands a build that
fails here to the real program.
"""
