"""The messages of each exchange that is supported through ccxt, in the exchange's own form.

No message here was recorded at an exchange. Field names and statuses follow the sample messages, parsers and status
tables in the source of ccxt 4.5.64. Each module names its other sources, and what is only assumed.
"""

from tests.support.gateway.ccxt_forms.binance import Binance
from tests.support.gateway.ccxt_forms.bitget import Bitget
from tests.support.gateway.ccxt_forms.bitvavo import Bitvavo
from tests.support.gateway.ccxt_forms.bybit import Bybit
from tests.support.gateway.ccxt_forms.cryptocom import Cryptocom
from tests.support.gateway.ccxt_forms.form import Form
from tests.support.gateway.ccxt_forms.gate import Gate
from tests.support.gateway.ccxt_forms.htx import Htx
from tests.support.gateway.ccxt_forms.kraken import Kraken
from tests.support.gateway.ccxt_forms.kucoin import Kucoin
from tests.support.gateway.ccxt_forms.mexc import Mexc
from tests.support.gateway.ccxt_forms.okx import Okx
from tests.support.gateway.ccxt_forms.whitebit import Whitebit

EXCHANGES: dict[str, Form] = {
    "binance": Binance(),
    "bitget": Bitget(),
    "bitvavo": Bitvavo(),
    "bybit": Bybit(),
    "cryptocom": Cryptocom(),
    "gate": Gate(),
    "htx": Htx(),
    "kraken": Kraken(),
    "kucoin": Kucoin(),
    "mexc": Mexc(),
    "okx": Okx(),
    "whitebit": Whitebit(),
}
