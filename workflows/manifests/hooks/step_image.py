"""The Python modules that a hook can import in the step image.

`export` uses these lists to reject a hook with a missing import, without having the image at hand.
tests/system/image/test_modules.py compares the lists with the image's recipe.
"""

import sys

MODULES_BY_DISTRIBUTION = {
    "aiohappyeyeballs": "aiohappyeyeballs",
    "aiohttp": "aiohttp",
    "aiohttp-retry": "aiohttp_retry",
    "aiosignal": "aiosignal",
    "annotated-types": "annotated_types",
    "attrs": "attr attrs",
    "cel-expr-python": "cel_expr_python",
    "certifi": "certifi",
    "cffi": "_cffi_backend cffi",
    "charset-normalizer": "charset_normalizer",
    "cryptography": "cryptography",
    "durationpy": "durationpy",
    "frozenlist": "frozenlist",
    "grpclib": "grpclib",
    "h2": "h2",
    "hpack": "hpack",
    "hyperframe": "hyperframe",
    "idna": "idna",
    "kubernetes": "kubernetes",
    "multidict": "multidict",
    "oauthlib": "oauthlib",
    "propcache": "propcache",
    "protobuf": "google._upb google.protobuf",
    "pycparser": "pycparser",
    "pydantic": "pydantic",
    "pydantic-core": "pydantic_core",
    "python-dateutil": "dateutil",
    "pyyaml": "_yaml yaml",
    "requests": "requests",
    "requests-oauthlib": "requests_oauthlib",
    "typing-extensions": "typing_extensions",
    "typing-inspection": "typing_inspection",
    "tzdata": "tzdata",
    "urllib3": "urllib3",
    "websocket-client": "websocket",
    "yarl": "yarl",
}
"""The modules of each distribution in ci/image/requirements.lock, separated by spaces."""
PYTHON_VERSION = (3, 14)
_STANDARD_NAMES = """
abc annotationlib antigravity argparse array ast asyncio atexit base64 bdb binascii bisect builtins bz2 cProfile
calendar cmath cmd code codecs codeop collections colorsys compileall compression concurrent configparser contextlib
contextvars copy copyreg csv ctypes curses dataclasses datetime dbm decimal difflib dis doctest email encodings
ensurepip enum errno faulthandler fcntl filecmp fileinput fnmatch fractions ftplib functools gc genericpath getopt
getpass gettext glob graphlib grp gzip hashlib heapq hmac html http idlelib imaplib importlib inspect io ipaddress
itertools json keyword linecache locale logging lzma mailbox marshal math mimetypes mmap modulefinder msvcrt
multiprocessing netrc nt ntpath nturl2path numbers opcode operator optparse os pathlib pdb pickle pickletools pkgutil
platform plistlib poplib posix posixpath pprint profile pstats pty pwd py_compile pyclbr pydoc pydoc_data pyexpat queue
quopri random re readline reprlib resource rlcompleter runpy sched secrets select selectors shelve shlex shutil signal
site smtplib socket socketserver sqlite3 sre_compile sre_constants sre_parse ssl stat statistics string stringprep
struct subprocess symtable sys sysconfig syslog tabnanny tarfile tempfile termios textwrap this threading time timeit
tkinter token tokenize tomllib trace traceback tracemalloc tty turtle turtledemo types typing unicodedata unittest
urllib uuid venv warnings wave weakref webbrowser winreg winsound wsgiref xml xmlrpc zipapp zipfile zipimport zlib
zoneinfo
"""
STANDARD_MODULES = frozenset(_STANDARD_NAMES.split())
"""The public standard library of the image's Python, which may be older than the one that exports."""
_UNAVAILABLE_STANDARD_MODULES = frozenset("idlelib msvcrt nt tkinter turtle turtledemo winreg winsound".split())  # noqa: SIM905
"""Standard modules that need Windows or Tk."""
OMITTED_PACKAGE = "cel_expr_python.ext"
"""A subpackage that the image lacks, although its distribution is installed."""
PARTIAL_PACKAGES = ("google", "cel_expr_python")
"""The packages of which the image has only a part."""
BUILD_DEPENDENT_MODULES = frozenset({"pip"})
"""The modules that the Containerfile's base image has, but the one from scripts/image lacks."""

_THIRD_PARTY_PACKAGES = " ".join(MODULES_BY_DISTRIBUTION.values()).split()
_INSTALLED_PACKAGES = ("guards", *_THIRD_PARTY_PACKAGES)


def is_standard_module(module: str) -> bool:
    """Return whether a module, which may have a dotted name, comes with the image's Python."""
    top_level = module.partition(".")[0]
    return (
        top_level in STANDARD_MODULES - _UNAVAILABLE_STANDARD_MODULES
        or top_level in ("__future__", "__main__")
        or (top_level.startswith("_") and top_level in sys.stdlib_module_names)
    )


def may_have_module(module: str) -> bool:
    """Return whether some build of the step image has a module, judged by the package that it is in."""
    if _is_in_package(module, OMITTED_PACKAGE):
        return False
    for package in _INSTALLED_PACKAGES:
        # The second case is a parent of an installed package, such as `google` for `google.protobuf`.
        if _is_in_package(module, package) or _is_in_package(package, module):
            return True
    return is_standard_module(module) or module.partition(".")[0] in BUILD_DEPENDENT_MODULES


def _is_in_package(module: str, package: str) -> bool:
    return f"{module}.".startswith(f"{package}.")
