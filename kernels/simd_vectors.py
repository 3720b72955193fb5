"""The vectors of `kernels.simd`, implemented with numba and LLVM internals.

numba's own loops over so few lanes do not become vector code, so these intrinsics emit it: each is one LLVM operation
on `<LANES x float>`. LLVM splits what the processor's registers cannot hold, with the same results. Memory is a flat
C-contiguous array and an element index, **unchecked**: a kernel is called only through a wrapper that checks shapes.
"""

from __future__ import annotations

from typing import Any, Final

from llvmlite import ir
from numba import config, types
from numba.core import cgutils
from numba.extending import intrinsic as numba_intrinsic
from numba.extending import models, register_model

from kernels import simd_plain
from kernels.instruction_sets import available

# numba's own annotations describe the undecorated function, or are missing
intrinsic: Any = numba_intrinsic
numba_config: Any = config
function_of_module: Any = cgutils.get_or_insert_function
constant_of_module: Any = cgutils.global_constant


INSTRUCTIONS: Final = available(numba_config.CPU_FEATURES)[0]
LANES: Final[int] = INSTRUCTIONS.lanes
PACKED: Final[int] = 8 if INSTRUCTIONS.name in ("AVX-512", "AVX2") else 1
"""Numbers that `pack` looks at."""
SQUARE: Final[int] = 8
"""Rows and columns that `transpose` moves; LANES is a multiple of it."""

_FLOATS: Final = ir.VectorType(ir.FloatType(), LANES)
_BITS: Final = ir.VectorType(ir.IntType(32), LANES)
_INDEX: Final = ir.IntType(32)
_FLOAT_BYTES: Final = 4


class FloatVector(types.Type):
    """The numba type of one vector."""

    def __init__(self) -> None:
        super().__init__(name=f"float32x{LANES}")


FLOAT_VECTOR: Final = FloatVector()


@register_model(FloatVector)
class _FloatVectorModel(models.PrimitiveModel):
    def __init__(self, data_model_manager: Any, numba_type: Any) -> None:
        super().__init__(data_model_manager, numba_type, _FLOATS)  # type: ignore[no-untyped-call]


def _address(context: Any, builder: Any, array_type: Any, array: Any, index: Any) -> Any:
    data = context.make_array(array_type)(context, builder, array).data
    return builder.bitcast(builder.gep(data, [index]), _FLOATS.as_pointer())


@intrinsic
def load(typing_context: Any, array: Any, index: Any) -> Any:
    """load(flat float32 array, element index): LANES neighbours; any alignment of a float is allowed."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        address = _address(context, builder, signature.args[0], arguments[0], arguments[1])
        return builder.load(address, align=_FLOAT_BYTES, typ=_FLOATS)

    return FLOAT_VECTOR(array, types.intp), codegen


@intrinsic
def store(typing_context: Any, array: Any, index: Any, vector: Any) -> Any:
    """store(flat float32 array, element index, vector)."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        address = _address(context, builder, signature.args[0], arguments[0], arguments[1])
        builder.store(arguments[2], address, align=_FLOAT_BYTES)
        return context.get_dummy_value()

    return types.void(array, types.intp, vector), codegen


@intrinsic
def splat(typing_context: Any, scalar: Any) -> Any:
    """splat(float32): the scalar in every lane."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        undefined = ir.Constant(_FLOATS, ir.Undefined)
        first = builder.insert_element(undefined, arguments[0], ir.Constant(_INDEX, 0))
        return builder.shuffle_vector(first, undefined, ir.Constant(_BITS, [0] * LANES))

    return FLOAT_VECTOR(types.float32), codegen


@intrinsic
def subtract(typing_context: Any, a: Any, b: Any) -> Any:
    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        return builder.fsub(arguments[0], arguments[1])

    return a(a, b), codegen


@intrinsic
def multiply(typing_context: Any, a: Any, b: Any) -> Any:
    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        return builder.fmul(arguments[0], arguments[1])

    return a(a, b), codegen


@intrinsic
def maximum(typing_context: Any, a: Any, b: Any) -> Any:
    """The larger of two finite numbers, lane by lane."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        return builder.select(builder.fcmp_ordered(">", arguments[0], arguments[1]), arguments[0], arguments[1])

    return a(a, b), codegen


@intrinsic
def minimum_non_negative(typing_context: Any, a: Any, b: Any) -> Any:
    """The smaller of two non-negative numbers (infinity allowed).

    Their bit patterns order as integers, and the integer minimum has half the latency of the float one.
    """

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        x, y = (builder.bitcast(value, _BITS) for value in arguments)
        return builder.bitcast(builder.select(builder.icmp_signed("<", x, y), x, y), _FLOATS)

    return a(a, b), codegen


@intrinsic
def multiply_add(typing_context: Any, a: Any, b: Any, c: Any) -> Any:
    """a * b + c, rounded once where the processor has the instruction (fmuladd: never a library call a lane)."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        kind = ir.FunctionType(_FLOATS, [_FLOATS] * 3)
        function = function_of_module(builder.module, kind, f"llvm.fmuladd.v{LANES}f32")
        return builder.call(function, arguments)

    return a(a, b, c), codegen


@intrinsic
def square_root(typing_context: Any, a: Any) -> Any:
    """The correctly rounded square root of non-negative numbers."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        kind = ir.FunctionType(_FLOATS, [_FLOATS])
        function = function_of_module(builder.module, kind, f"llvm.sqrt.v{LANES}f32")
        return builder.call(function, arguments)

    return a(a), codegen


@intrinsic
def smallest_lane(typing_context: Any, a: Any) -> Any:
    """smallest_lane(vector of non-negative numbers) -> float32."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        bits = builder.bitcast(arguments[0], _BITS)
        undefined = ir.Constant(_BITS, ir.Undefined)
        width = LANES
        while width > 1:
            width //= 2
            order = [(lane + width) % LANES for lane in range(LANES)]
            other = builder.shuffle_vector(bits, undefined, ir.Constant(_BITS, order))
            bits = builder.select(builder.icmp_signed("<", bits, other), bits, other)
        return builder.extract_element(builder.bitcast(bits, _FLOATS), ir.Constant(_INDEX, 0))

    return types.float32(a), codegen


_TRANSPOSING: Final = (
    (1, (0, 8, 2, 10, 4, 12, 6, 14), (1, 9, 3, 11, 5, 13, 7, 15)),
    (2, (0, 1, 8, 9, 4, 5, 12, 13), (2, 3, 10, 11, 6, 7, 14, 15)),
    (4, (0, 1, 2, 3, 8, 9, 10, 11), (4, 5, 6, 7, 12, 13, 14, 15)),
)
"""Three rounds swap the off-diagonal squares of 1, 2 and 4 numbers: the rows' distance, and each row's shuffle."""


@intrinsic
def transpose(typing_context: Any, source: Any, starts: Any, first: Any, column: Any, target: Any, at: Any) -> Any:
    """transpose(flat float32 array, flat int64 array, index, offset, flat float32 array, element index).

    For i and j below SQUARE: target[at + j * LANES + i] = source[starts[first + i] + column + j].
    """

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        floats, order = ir.VectorType(ir.FloatType(), SQUARE), ir.VectorType(_INDEX, SQUARE)
        values, places, out = (
            context.make_array(signature.args[k])(context, builder, arguments[k]).data for k in (0, 1, 4)
        )

        def address(data: Any, index: Any, offset: int) -> Any:
            return builder.gep(data, [builder.add(index, index.type(offset))])

        rows = []
        for i in range(SQUARE):
            start = builder.add(builder.load(address(places, arguments[2], i), typ=ir.IntType(64)), arguments[3])
            row = builder.bitcast(address(values, start, 0), floats.as_pointer())
            rows.append(builder.load(row, align=_FLOAT_BYTES, typ=floats))
        for distance, *shuffles in _TRANSPOSING:
            for i in (i for i in range(SQUARE) if not i & distance):
                pair = rows[i], rows[i + distance]
                rows[i], rows[i + distance] = (builder.shuffle_vector(*pair, order(list(each))) for each in shuffles)
        for j, row in enumerate(rows):
            place = builder.bitcast(address(out, arguments[5], j * LANES), floats.as_pointer())
            builder.store(row, place, align=_FLOAT_BYTES)
        return context.get_dummy_value()

    return types.void(source, starts, types.intp, types.intp, target, types.intp), codegen


@intrinsic
def _pack_eight(typing_context: Any, values: Any, index: Any, least: Any, out: Any, at: Any) -> Any:
    """pack(flat float32 array, element index, float32, flat float32 array, element index) -> how many.

    Those of the PACKED numbers from values[index] on that are `least` or more go to out[at] on, in order. As many as
    PACKED are written.
    """

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        floats, order = ir.VectorType(ir.FloatType(), PACKED), ir.VectorType(ir.IntType(32), PACKED)
        source, target = (
            builder.bitcast(_address(context, builder, signature.args[k], arguments[k], arguments[k + 1]), kind)
            for k, kind in ((0, floats.as_pointer()), (3, floats.as_pointer()))
        )
        eight = builder.load(source, align=_FLOAT_BYTES, typ=floats)
        undefined = ir.Constant(floats, ir.Undefined)
        first = builder.insert_element(undefined, arguments[2], ir.Constant(_INDEX, 0))
        enough = builder.fcmp_ordered(
            ">=", eight, builder.shuffle_vector(first, undefined, ir.Constant(order, [0] * PACKED))
        )
        chosen = builder.zext(builder.bitcast(enough, ir.IntType(PACKED)), ir.IntType(64))
        orders = constant_of_module(builder.module, "orders_of_eight", _orders())
        places = builder.load(builder.gep(orders, [ir.Constant(ir.IntType(64), 0), chosen]))
        kind = ir.FunctionType(floats, [floats, order])
        permute = function_of_module(builder.module, kind, "llvm.x86.avx2.permps")
        packed = builder.call(permute, [eight, builder.zext(places, order)])
        builder.store(packed, target, align=_FLOAT_BYTES)
        return builder.ctpop(chosen)

    return types.intp(values, types.intp, types.float32, out, types.intp), codegen


def _orders() -> Any:
    """For each choice of eight places, those places, then 0."""
    place = ir.VectorType(ir.IntType(8), PACKED)
    chosen = ([k for k in range(PACKED) if choice >> k & 1] for choice in range(1 << PACKED))
    return ir.Constant(
        ir.ArrayType(place, 1 << PACKED), [ir.Constant(place, each + [0] * (PACKED - len(each))) for each in chosen]
    )


pack: Any = _pack_eight if PACKED == 8 else simd_plain.pack
