"""A key file as people type it is read, or refused with its cause and without its secret."""

from pathlib import Path

import pytest

from core.session.credentials import Credentials, CredentialsError, load_credentials


def load(folder: Path, text: str) -> Credentials:
    path = folder / "keys.json"
    path.write_text(text, encoding="utf-8")
    path.chmod(0o600)
    return load_credentials(path)


def test_pasted_spaces_and_a_null_passphrase_are_no_part_of_a_key(tmp_path: Path) -> None:
    assert load(tmp_path, '{"api_key": "k ", "secret": " s", "passphrase": null}') == Credentials("k", "s")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('{"api_key": "k", "secret": "hunter2",}', "not valid JSON at line 1"),
        ('{"api_key": "k",\n// mine\n"secret": "hunter2"}', "not valid JSON at line 2"),
        ('{"apiKey": "k", "secret": "hunter2"}', "holds no api_key;"),
        ('{"api_key": "hunter2", "secret": null}', "holds no secret;"),
        ('{"api_key": "k", "secret": ["hunter2"]}', "secret in .* is not text"),
        ('["k", "hunter2"]', "holds no JSON object"),
    ],
)
def test_a_refusal_names_its_cause(tmp_path: Path, text: str, cause: str) -> None:
    with pytest.raises(CredentialsError, match=cause) as refusal:
        load(tmp_path, text)
    assert "hunter2" not in str(refusal.value)
