"""The log version that introduced each rule, for the code that reads stored logs and sessions.

Only the newest version trades, so no other code may import this module; an import contract enforces that.
"""

from __future__ import annotations

from typing import Final

RULES_OF_OWN_UNITS: Final = 2
"""The first version in which each instrument has its own tick size and lot size."""
RULES_OF_STRATEGY_STATE: Final = 3
"""The first version that replicates what a user's strategy needs between steps, such as its stops."""
RULES_OF_GENERATIONS: Final = 3
"""The first version in which the log names the only gateway, and its active period, that may send each decision."""
RULES_OF_LOGGED_CUTS: Final = 3
"""The first version in which decisions carry the reasons why they are smaller than the strategy asked for."""
RULES_OF_SINGLE_ROUND: Final = 3
"""The first version in which a decision may be committed before the nodes' opinions on it are."""
RULES_OF_VENUE_RULES: Final = 3
"""The first version in which the log carries the venue's tick sizes, lot sizes and minimums."""
RULES_OF_INSTRUMENT_STATES: Final = 3
"""The first version in which a live step is decided without the bars of late, halted and delisted instruments."""
RULES_OF_SYMBOL_SPELLING: Final = 3
"""The first version in which starting holdings may name a symbol in any case, with or without a slash."""
RULES_OF_WHOLE_ACCOUNT: Final = 4
"""Sessions that start with this version or a later one book every surplus of the account that is not kept aside."""
RULES_OF_EXITS: Final = 4
"""The first version in which an operator can close positions, and decisions carry the extremes of missed bars."""
RULES_OF_WHOLE_DATA: Final = 4
"""Sessions that start with an earlier version read their recorded prices as earlier releases did."""
RULES_OF_CONDITIONS: Final = 5
"""The first version in which an operator can inject a condition (`core.model.conditions`)."""
RULES_OF_URGENT_EXITS: Final = 5
"""The first version in which positions are closed between two live bars (`core.model.state.due_targets`)."""
RULES_OF_REMAINDERS: Final = 5
"""The first version in which the dust that an exit leaves has no price extremes and triggers no stop."""
RULES_OF_WEIGHTS: Final = 5
"""The first version that replicates the weights of a strategy's last rebalance."""
RULES_OF_PLANS: Final = 6
"""The first version whose nodes sign only their own plan, and vote for one decision per instrument and step."""
RULES_OF_STOPS: Final = 6
"""The first version that replicates the distances of stops, and what leaves a position without a sale."""
RULES_OF_PRICED_TRANSFERS: Final = 6
"""The first version that books transferred coins at the gateway's price, and the result of trades by hand as profit."""
RULES_OF_NARROW_LINKS: Final = 7
"""The first version in which an operator can inject a link with a limited rate."""
RULES_OF_KEPT_COINS: Final = 7
"""The first version that replicates how many of the account's coins the owner keeps aside."""
RULES_OF_ONE_VIEW: Final = 7
"""Sessions that start with an earlier version show a strategy their bars as earlier releases did."""
RULES_OF_REMEMBERED_VALUES: Final = 7
"""The first version that replicates the attributes that a strategy declares with `remembered`."""
RULES_OF_CHECKED_DATA: Final = 8
"""The first version whose sessions read any subset of a bar's columns, and refuse doubtful data."""
RULES_OF_EXIT_PRICES: Final = 8
"""The first version that replicates stops and targets at a price, and each instrument's last exit."""
RULES_OF_FRACTIONS: Final = 8
"""The first version whose books hold fractions of a quantity step, which do not count in an entry price."""
RULES_OF_REQUESTS: Final = 8
"""The first version whose sessions record the command that started them."""
RULES_OF_WHOLE_DAYS: Final = 9
"""The first version whose sessions match daily bars by their day, and read the whole date that `until=` names."""
RULES_OF_DUE_ENTRIES: Final = 9
"""The first version in which an entry stays due within its bar (`core.model.state.due_entries`)."""
RULES_OF_DOUBTS: Final = 9
"""The first version in which an exit may pass an order in doubt (`core.model.state.doubts`)."""
RULES_OF_TARGET_LIMITS: Final = 9
"""The first version in which a take-profit waits for its level, and so gives way to a stop and to any other exit."""
RULES_OF_LOT_FRACTIONS: Final = 9
"""The first version that values what a session with coarse lots rounds away (`core.model.state.lot_fractions`)."""
