"""Only a swarm's process makes a session count as used."""

from concurrent.futures import ThreadPoolExecutor

from core.session.store import use


def test_simultaneous_probes_do_not_see_each_other(tmp_path, monkeypatch):
    monkeypatch.setattr(use, "TURN_WAIT_S", 60)
    (tmp_path / "session.toml").touch()
    with ThreadPoolExecutor(4) as pool:
        assert not any(pool.map(use.is_in_use, [tmp_path] * 2_000))
    with use.in_use(tmp_path):
        assert use.is_in_use(tmp_path)
