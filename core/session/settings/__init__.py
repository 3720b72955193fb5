"""The settings of a swarm, from flags, the environment (`TRADETUI_…`) or a TOML file. Bad values are refused by name.

Flags take precedence over the environment, the environment over the file, and the file over the defaults. A session
stores the resulting values in its `session.toml`, so every process of the swarm reads the same ones.
"""

from core.model.errors import ConfigError as ConfigError
from core.session.settings.fields import ENVIRONMENT_PREFIX as ENVIRONMENT_PREFIX
from core.session.settings.fields import RETIRED_SETTINGS as RETIRED_SETTINGS
from core.session.settings.fields import URL_SETTINGS as URL_SETTINGS
from core.session.settings.fields import Settings as Settings
from core.session.settings.sources import known_settings as known_settings
from core.session.settings.sources import load_settings as load_settings
from core.session.settings.sources import read_settings as read_settings
from core.session.settings.sources import read_text as read_text
from core.session.settings.sources import read_toml as read_toml
from core.session.settings.sources import write_settings as write_settings
from core.session.settings.values import as_text as as_text
from core.session.settings.values import parse_halts as parse_halts
from core.session.settings.values import parse_holdings as parse_holdings
from core.session.settings.values import shown_value as shown_value
