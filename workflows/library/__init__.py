"""The part of the public Python API that submits runs and builds Hera objects, and the generator of
the API reference.
"""
