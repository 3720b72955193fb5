"""The screenshot script takes the pictures that the manual uses, and none with an unintended warning."""

from __future__ import annotations

from functools import reduce

import pytest

from core.model.toggles import BASELINE, parse_toggles, pressed
from core.observe.client.alerts import Topic
from tests.support.pages import used_screenshots
from tests.support.tui import screenshots
from tests.support.tui.pilot import monitor, settle
from tests.support.tui.screenshots import AFTER_KEYS, SIZE, Album, file_name, take_all, used_names


def test_every_picture_of_the_manual_can_be_retaken():
    assert {file_name(name) for name in (*used_names(), "freqtrade")} == used_screenshots()


def test_the_scenes_start_with_the_toggles_of_the_tutorial():
    assert parse_toggles(AFTER_KEYS) == reduce(pressed, "bsm", BASELINE)


@pytest.mark.slow
def test_a_picture_with_an_unintended_alert_is_not_written(tmp_path, monkeypatch, capsys):
    async def scene(album: Album) -> None:
        app, client = monitor()
        async with app.run_test(size=SIZE) as pilot:
            await settle(app, pilot)
            album.take("calm", app)
            client.session.unreachable = {3}
            await settle(app, pilot)
            album.take("intended", app, (Topic.AWAY,))
            album.take("spoiled", app)

    async def unwanted(album: Album) -> None:
        pytest.fail("a scene ran although none of its pictures was wanted")

    names = ("calm", "intended", "spoiled")
    monkeypatch.setattr(screenshots, "SCENES", {names: scene, ("other",): unwanted})
    assert take_all(names, tmp_path / "pictures") == ["spoiled"]
    assert {file.name for file in (tmp_path / "pictures").iterdir()} == {file_name("calm"), file_name("intended")}
    assert "node 3 is unreachable" in capsys.readouterr().err
