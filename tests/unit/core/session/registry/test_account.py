"""The identity of an account."""

from core.session.process.module_command import KEY_VARIABLE
from core.session.registry.account import account_of
from core.session.registry.account_keys import same_account
from core.session.settings import Settings
from tests.support.processes.registered import account_settings


def test_the_embedded_venue_has_no_account():
    assert account_of(Settings(), {KEY_VARIABLE: "key"}) is None


def test_the_protocol_and_the_source_of_the_key_do_not_matter(tmp_path):
    native = Settings(venue_address="wss://ws-api.binance.com/ws-api/v3")
    ccxt = Settings(venue_address="binance", gateway_protocol="ccxt", venue_keys=account_settings(tmp_path).venue_keys)
    assert same_account(account_of(native, {KEY_VARIABLE: "first-key"}), account_of(ccxt, {}))


def test_another_key_or_a_sandbox_is_another_account():
    real = Settings(venue_address="binance", gateway_protocol="ccxt")
    sandbox = Settings(venue_address="binance:sandbox", gateway_protocol="ccxt")
    account = account_of(real, {KEY_VARIABLE: "one"})
    assert not account.may_be_same(account_of(real, {KEY_VARIABLE: "two"}))
    assert not account.may_be_same(account_of(sandbox, {KEY_VARIABLE: "one"}))


def test_an_unknown_key_is_never_certainly_the_same(tmp_path):
    unknown = account_of(Settings(venue_address="ws://localhost:9"), {})
    assert unknown.may_be_same(account_of(account_settings(tmp_path), {}))
    assert same_account(unknown, unknown) is None
