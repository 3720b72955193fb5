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
"""Number of elements that one call of `pack` examines."""
SQUARE: Final[int] = 8
"""Side length of the square that `transpose` moves; LANES is a multiple of it."""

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
    """Load LANES consecutive elements of a flat float32 array, starting at `index`, which need not be aligned."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        address = _address(context, builder, signature.args[0], arguments[0], arguments[1])
        return builder.load(address, align=_FLOAT_BYTES, typ=_FLOATS)

    return FLOAT_VECTOR(array, types.intp), codegen


@intrinsic
def store(typing_context: Any, array: Any, index: Any, vector: Any) -> Any:
    """Store `vector` in a flat float32 array, starting at `index`."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        address = _address(context, builder, signature.args[0], arguments[0], arguments[1])
        builder.store(arguments[2], address, align=_FLOAT_BYTES)
        return context.get_dummy_value()

    return types.void(array, types.intp, vector), codegen


@intrinsic
def splat(typing_context: Any, scalar: Any) -> Any:
    """Return a vector with the float32 `scalar` in every lane."""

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
    """Return the lane-wise maximum of two vectors of finite numbers."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        return builder.select(builder.fcmp_ordered(">", arguments[0], arguments[1]), arguments[0], arguments[1])

    return a(a, b), codegen


@intrinsic
def minimum_non_negative(typing_context: Any, a: Any, b: Any) -> Any:
    """Return the lane-wise minimum of two vectors of non-negative numbers (infinity is allowed).

    Their bit patterns order as integers, and the integer minimum has half the latency of the float one.
    """

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        x, y = (builder.bitcast(value, _BITS) for value in arguments)
        return builder.bitcast(builder.select(builder.icmp_signed("<", x, y), x, y), _FLOATS)

    return a(a, b), codegen


@intrinsic
def multiply_add(typing_context: Any, a: Any, b: Any, c: Any) -> Any:
    """Return a * b + c, fused if the processor supports it. LLVM's fmuladd never falls back to a library call."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        kind = ir.FunctionType(_FLOATS, [_FLOATS] * 3)
        function = function_of_module(builder.module, kind, f"llvm.fmuladd.v{LANES}f32")
        return builder.call(function, arguments)

    return a(a, b, c), codegen


@intrinsic
def square_root(typing_context: Any, a: Any) -> Any:
    """Return the correctly rounded square root of each lane, which must be non-negative."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        kind = ir.FunctionType(_FLOATS, [_FLOATS])
        function = function_of_module(builder.module, kind, f"llvm.sqrt.v{LANES}f32")
        return builder.call(function, arguments)

    return a(a), codegen


@intrinsic
def smallest_lane(typing_context: Any, a: Any) -> Any:
    """Return the smallest lane of a vector of non-negative numbers, as a float32."""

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


@intrinsic
def lanes_below(typing_context: Any, a: Any, bound: Any) -> Any:
    """Return a mask with a bit for each lane that is below that of `bound`, or where either is NaN."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        is_below = builder.fcmp_unordered("<", arguments[0], arguments[1])
        return builder.zext(builder.bitcast(is_below, ir.IntType(LANES)), ir.IntType(64))

    return types.int64(a, bound), codegen


@intrinsic
def first_lane(typing_context: Any, mask: Any) -> Any:
    """Return the lowest lane in a mask from `lanes_below`, which must not be empty."""

    def codegen(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        return builder.cttz(arguments[0], cgutils.true_bit)

    return types.int64(types.int64), codegen


_TRANSPOSING: Final = (
    (1, (0, 8, 2, 10, 4, 12, 6, 14), (1, 9, 3, 11, 5, 13, 7, 15)),
    (2, (0, 1, 8, 9, 4, 5, 12, 13), (2, 3, 10, 11, 6, 7, 14, 15)),
    (4, (0, 1, 2, 3, 8, 9, 10, 11), (4, 5, 6, 7, 12, 13, 14, 15)),
)
"""The three rounds of an 8 x 8 transpose, which swap off-diagonal squares of side 1, 2 and 4. Each entry has the
distance between the two paired rows, and the shuffle mask for each of them."""


@intrinsic
def transpose(typing_context: Any, source: Any, starts: Any, first: Any, column: Any, target: Any, at: Any) -> Any:
    """Transpose a square of the flat float32 array `source` into the flat array `target`; `starts` is int64.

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
    """Copy those of values[index : index + PACKED] that are >= `least` to out[at:], in order, and return their count.

    Both arrays are flat float32. PACKED elements of `out` are overwritten, whatever the count.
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
    """Return the table of permutations for `pack`: for each 8-bit mask, the indices of its set bits, padded with 0."""
    place = ir.VectorType(ir.IntType(8), PACKED)
    chosen = ([k for k in range(PACKED) if choice >> k & 1] for choice in range(1 << PACKED))
    return ir.Constant(
        ir.ArrayType(place, 1 << PACKED), [ir.Constant(place, each + [0] * (PACKED - len(each))) for each in chosen]
    )


pack: Any = _pack_eight if PACKED == 8 else simd_plain.pack
