"""The k best of many, compiled and by numpy, against a full sort."""

import numpy as np
import pytest

from kernels import readiness
from kernels.nearest import VectorStore, nearest

SIZES = [(1, 1), (5, 5), (31, 8), (32, 32), (33, 1), (100, 64), (1_000, 32)]


@pytest.fixture(autouse=True, params=[(), ("nearest",)], ids=["compiled", "numpy"])
def postponed(request, monkeypatch):
    monkeypatch.setattr(readiness, "_postponed", set(request.param))


@pytest.mark.parametrize(("size", "k"), SIZES)
@pytest.mark.parametrize("dtype", [np.float32, np.float64])
def test_the_smallest_are_those_of_a_full_sort(size, k, dtype):
    random = np.random.default_rng(size)
    rows = [random.normal(size=size), np.arange(size), -np.arange(size), np.full(size, np.inf), np.full(size, np.nan)]
    distances = np.vstack([rows, random.choice([0, 1, 2, np.inf, np.nan], (5, size))]).astype(dtype)
    indices, values = nearest(distances, k)
    np.testing.assert_array_equal(values, np.sort(distances)[:, :k])
    np.testing.assert_array_equal(values, np.take_along_axis(distances, indices, axis=1))
    assert all(len(set(row)) == k for row in indices)


@pytest.mark.parametrize(("count", "k"), SIZES)
def test_the_most_similar_are_among_the_first_so_many_vectors(count, k):
    random = np.random.default_rng(count)
    vectors, queries = (random.standard_normal((rows, 7), np.float32) for rows in (count + 40, 9))
    store = VectorStore(*vectors.shape)
    for index, vector in enumerate(vectors):
        store[index] = vector
    indices, products = store.most_similar(queries, count, k)
    every = queries @ vectors[:count].T
    np.testing.assert_allclose(products, -np.sort(-every)[:, :k], atol=1e-5)
    np.testing.assert_allclose(products, np.take_along_axis(every, indices, axis=1), atol=1e-5)


@pytest.mark.parametrize(("dimensions", "count", "k"), [(5, 8, 1), (4, 100, 1), (4, 8, 9), (4, 8, 0), (4, -1, 1)])
def test_what_would_be_read_beyond_the_store_is_refused(dimensions, count, k):
    with pytest.raises(ValueError, match=r"do not fit|k must be"):
        VectorStore(8, 4).most_similar(np.zeros((1, dimensions), np.float32), count, k)
