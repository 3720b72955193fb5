"""Reads the Python stacks of another process from its memory, on 64-bit Linux with CPython 3.11 to 3.14.

A process that is stopped, or in native code that keeps the interpreter lock, cannot report its own stacks. Reading
`/proc/PID/mem` neither pauses nor changes it. The memory may change meanwhile, and is untrusted: types are checked,
the work is bounded, and callers should believe only what two readings agree on.
"""

from __future__ import annotations

import contextlib
import os
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

THREADS_MAX: Final = 500
DEPTH_MAX: Final = 200
"""Maximum number of frames read from one stack, starting with the innermost."""
READS_MAX: Final = 30_000
BYTES_MAX: Final = 1 << 20
"""Limits for all stacks together, because the caller's event loop waits meanwhile."""
_UNREADABLE: Final = (OSError, ValueError, OverflowError, IndexError, struct.error)
_SECTION: Final = struct.Struct("<I12xQQQ24x")
"""An ELF section header: the name's offset, the address, and the offset and size in the file."""
_FIXED_EXECUTABLE: Final = 2
_TYPE: Final = 8
_LENGTH: Final = 16
_TYPE_NAME: Final = 24
_BYTES_DATA: Final = 32
_STRING_FLAGS: Final = 32
_ENCODINGS: Final = {1: "latin-1", 2: "utf-16-le", 4: "utf-32-le"}


class RemoteFrame(NamedTuple):
    file: str
    function: str
    line: int


class _Offsets(NamedTuple):
    """Offsets of fields in CPython's runtime, interpreter, thread state, frame and code object."""

    interpreter: int
    first_thread: int
    next_thread: int
    native_id: int
    frame: int
    caller: int
    code: int
    instruction: int
    file: int
    function: int
    line_table: int
    first_line: int
    bytecode: int


class _Layout(NamedTuple):
    offsets: _Offsets
    frame_in_c_frame: int | None = None
    """Before Python 3.13, a thread points to a `_PyCFrame`, which has the frame at this offset."""
    ascii_data: int = 40
    unicode_data: int = 56


_PYTHON_3_11: Final = _Layout(_Offsets(40, 16, 8, 160, 56, 48, 32, 56, 112, 128, 136, 72, 184), 8, 48, 72)
_PYTHON_3_12: Final = _Layout(_Offsets(40, 72, 8, 144, 56, 8, 0, 56, 112, 128, 136, 68, 192), 0)
_DEBUG_OFFSETS: Final = {
    13: (40, 72, 168, 200, 184, 232, 240, 248, 280, 296, 304, 312, 344),
    14: (40, 72, 192, 224, 208, 256, 264, 272, 320, 336, 344, 352, 384),
}
"""By minor version, where the runtime's `_Py_DebugOffsets` publishes each of the `_Offsets`."""


def read_stacks(pid: int) -> dict[int, tuple[RemoteFrame, ...]]:
    """Return each thread's stack, innermost frame first, by native id; nothing if they cannot be read."""
    with contextlib.suppress(*_UNREADABLE), open(f"/proc/{pid}/mem", "rb", buffering=0) as file:
        memory = _Memory(file.fileno())
        for runtime in _runtimes(pid):
            for layout in _possible_layouts(memory, runtime):
                with contextlib.suppress(*_UNREADABLE):
                    stacks = _Reader(memory, layout).stacks(runtime)
                    if pid in stacks:  # The main thread has the process's id, which confirms the layout.
                        return stacks
    return {}


def _runtimes(pid: int) -> Iterator[int]:
    """Yield the address of `_PyRuntime` in each Python executable or library that the process has loaded."""
    for line in Path(f"/proc/{pid}/maps").read_bytes().splitlines():
        fields = os.fsdecode(line).split(maxsplit=5)
        path = Path(fields[-1])
        if int(fields[2], 16) == 0 and path.name.startswith(("python", "libpython")) and path.is_file():
            with contextlib.suppress(*_UNREADABLE):
                yield _runtime_in(path, int(fields[0].partition("-")[0], 16))


def _runtime_in(path: Path, loaded_at: int) -> int:
    with path.open("rb") as file:
        content = _Memory(file.fileno())
        magic, kind, table, count, names_index = struct.unpack("<6s10xH22xQ12xHH", content.read(0, 64))
        if magic != b"\x7fELF\x02\x01":
            raise ValueError("not a 64-bit little-endian ELF file")
        sections = list(_SECTION.iter_unpack(content.read(table, count * _SECTION.size)))
        names = content.read(*sections[names_index][2:])
    for name, address, _, _ in sections:
        if names.startswith(b".PyRuntime\0", name):
            return int(address if kind == _FIXED_EXECUTABLE else loaded_at + address)
    raise ValueError("no Python runtime")


class _Memory:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._reads_left = READS_MAX
        self._bytes_left = BYTES_MAX

    def read(self, address: int, size: int) -> bytes:
        if size > self._bytes_left or not self._reads_left:
            raise ValueError("too much to read")
        self._reads_left -= 1
        self._bytes_left -= size
        return os.pread(self._descriptor, size, address)

    def number(self, address: int, size: int = 8) -> int:
        return int.from_bytes(self.read(address, size), "little")

    def has_type(self, address: int, name: bytes) -> bool:
        name_address = self.number(self.number(address + _TYPE) + _TYPE_NAME)
        return self.read(name_address, len(name) + 1) == name + b"\0"


def _possible_layouts(memory: _Memory, runtime: int) -> list[_Layout]:
    if memory.read(runtime, 8) != b"xdebugpy":
        return [_PYTHON_3_11, _PYTHON_3_12]
    minor_version = memory.number(runtime + 10, 1)
    is_free_threaded = memory.number(runtime + 16)
    if minor_version not in _DEBUG_OFFSETS or is_free_threaded:
        return []
    return [_Layout(_Offsets._make(memory.number(runtime + each) for each in _DEBUG_OFFSETS[minor_version]))]


class _Reader:
    def __init__(self, memory: _Memory, layout: _Layout) -> None:
        self._memory = memory
        self._layout = layout
        self._offsets = layout.offsets
        self._known: dict[tuple[int, int], RemoteFrame | None] = {}
        """By the addresses of code and instruction. The threads of a pool have the same frames."""

    def stacks(self, runtime: int) -> dict[int, tuple[RemoteFrame, ...]]:
        number = self._memory.number
        stacks: dict[int, tuple[RemoteFrame, ...]] = {}
        thread = number(number(runtime + self._offsets.interpreter) + self._offsets.first_thread)
        for _ in range(THREADS_MAX):
            if not thread:
                break
            stacks[number(thread + self._offsets.native_id)] = tuple(self._frames(thread))
            thread = number(thread + self._offsets.next_thread)
        return stacks

    def _frames(self, thread: int) -> Iterator[RemoteFrame]:
        number = self._memory.number
        frame = number(thread + self._offsets.frame)
        if self._layout.frame_in_c_frame is not None:
            frame = number(frame + self._layout.frame_in_c_frame)
        for _ in range(DEPTH_MAX):
            if not frame:
                break
            code = number(frame + self._offsets.code) & ~3  # Python 3.14 keeps flags in the lowest bits.
            instruction = number(frame + self._offsets.instruction)
            if (code, instruction) not in self._known:
                self._known[code, instruction] = self._frame_at(code, instruction)
            if found := self._known[code, instruction]:
                yield found
            frame = number(frame + self._offsets.caller)

    def _frame_at(self, code: int, instruction: int) -> RemoteFrame | None:
        """Return None for a frame that marks a call from C: it has no code or, in Python 3.12, a shim."""
        if not code or not self._memory.has_type(code, b"code"):
            return None
        file = self._text(self._memory.number(code + self._offsets.file))
        function = self._text(self._memory.number(code + self._offsets.function))
        return None if file == "<shim>" else RemoteFrame(file, function, self._line(code, instruction))

    def _line(self, code: int, instruction: int) -> int:
        memory = self._memory
        table = memory.number(code + self._offsets.line_table)
        content = memory.read(table + _BYTES_DATA, memory.number(table + _LENGTH))
        first_line = memory.number(code + self._offsets.first_line, 4)
        return first_line + line_offset(content, instruction - code - self._offsets.bytecode)

    def _text(self, address: int) -> str:
        flags = self._memory.number(address + _STRING_FLAGS, 1)
        width = flags >> 2 & 7
        if width not in _ENCODINGS or not self._memory.has_type(address, b"str"):
            raise ValueError("not a string")
        is_ascii = flags & 64
        data = address + (self._layout.ascii_data if is_ascii else self._layout.unicode_data)
        content = self._memory.read(data, width * self._memory.number(address + _LENGTH))
        return content.decode(_ENCODINGS[width], "replace")


def line_offset(table: bytes, instruction_offset: int) -> int:
    """Return how many lines after a code object's first one an instruction is, from the code's `co_linetable`."""
    lines = 0
    covered = 0
    for index, byte in enumerate(table):
        if byte < 128:  # Only an entry's first byte has the highest bit. It also holds the entry's form and length.
            continue
        form = byte >> 3 & 15
        if form in (13, 14):
            lines += _signed_varint(table[index + 1 : index + 7])
        elif form in (11, 12):
            lines += form - 10
        covered += 2 * ((byte & 7) + 1)
        if covered > instruction_offset:
            break
    return lines


def _signed_varint(data: bytes) -> int:
    value = 0
    for index, byte in enumerate(data):
        value |= (byte & 63) << 6 * index
        if not byte & 64:
            break
    return -(value >> 1) if value & 1 else value >> 1
