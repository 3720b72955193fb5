"""A package index on loopback (PEP 503) that offers, beside every release that a lock pins, a much newer one.

Its wheels are made from what is installed here, so it needs no network. Each has the true metadata, so that
dependencies count as they do everywhere, and those that a test runs bring their files along.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
import threading
import zipfile
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from importlib.metadata import Distribution, distribution
from pathlib import Path

from packaging.requirements import Requirement

NEWER = "9999.0"
BUILDERS = ("hatchling", "editables")
PIN = re.compile(
    r"^(?P<name>[a-z0-9.-]+)==(?P<version>[^ ]+)(?: ; (?P<marker>.+?))? \\\n(?:    --hash.+\n)+", re.MULTILINE
)


def offer(lock: str, folder: Path, *, whole: bool = False) -> tuple[str, dict[str, str]]:
    """Put wheels for each pin of `lock` that holds on this machine into `folder`, and a newer release of each.

    All have their files where `whole`, else only the packages that build tradetui.
    Returns the lock with these wheels' hashes, and the pinned version of each package.
    """
    pinned: dict[str, str] = {}
    builders = _with_dependencies(BUILDERS)

    def offered(pin: re.Match[str]) -> str:
        name, version, marker = pin["name"], pin["version"], pin["marker"]
        if marker and not Requirement(f"{name} ; {marker}").marker.evaluate():
            return pin[0]
        pinned[name] = version
        installed = distribution(name)
        wheel = _write_wheel(folder / name, name, version, installed, with_files=whole or name in builders)
        _write_wheel(folder / name, name, NEWER, installed, with_files=False)
        head = pin[0].splitlines()[0]
        return f"{head}\n    --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}\n"

    return PIN.sub(offered, lock), pinned


@contextlib.contextmanager
def serving(folder: Path) -> Iterator[tuple[str, list[str]]]:
    """Serve `folder` as an index; gives its address and the paths that were asked for."""
    asked: list[str] = []

    class Index(SimpleHTTPRequestHandler):
        def log_message(self, format: str, *args: object) -> None:
            asked.append(self.path)

    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Index, directory=str(folder))) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/", asked
        finally:
            server.shutdown()
            thread.join()


def _with_dependencies(names: tuple[str, ...]) -> set[str]:
    found: set[str] = set()
    waiting = list(names)
    while waiting:
        name = re.sub(r"[-_.]+", "-", waiting.pop()).lower()
        if name in found:
            continue
        found.add(name)
        requirements = map(Requirement, distribution(name).requires or ())
        waiting += [each.name for each in requirements if not each.marker or each.marker.evaluate({"extra": ""})]
    return found


def _write_wheel(folder: Path, name: str, version: str, installed: Distribution, *, with_files: bool) -> Path:
    folder.mkdir(exist_ok=True)
    stem = f"{re.sub('[-.]+', '_', name)}-{version}"
    about = f"{stem}.dist-info"
    requires = "".join(f"Requires-Dist: {each}\n" for each in installed.requires or ())
    files = {
        f"{about}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{requires}".encode(),
        f"{about}/WHEEL": b"Wheel-Version: 1.0\nGenerator: tradetui\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    if with_files:
        for file in installed.files or ():
            if file.parts[0] != ".." and ".dist-info" not in file.parts[0] and "__pycache__" not in file.parts:
                files[file.as_posix()] = file.read_binary()
        entry_points = installed.read_text("entry_points.txt")  # trove-classifiers and hatchling's plugins
        if entry_points:
            files[f"{about}/entry_points.txt"] = entry_points.encode()
    record = "".join(f"{each},,\n" for each in [*files, f"{about}/RECORD"])
    path = folder / f"{stem}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as wheel:
        for file_name, content in files.items():
            wheel.writestr(file_name, content)
        wheel.writestr(f"{about}/RECORD", record)
    return path
