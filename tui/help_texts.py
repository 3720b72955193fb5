"""What the screens show, what the keys do and what the words mean: for `?` and for docs/monitor.md."""

from __future__ import annotations

from typing import Final, NamedTuple


class Key(NamedTuple):
    key: str
    short: str
    """For the columns of `?`, in up to 20 characters."""
    text: str
    names: str
    """Of what it does, for the setting `keys`; with blanks between them where the row tells of several keys."""


KEY_GROUPS: Final[dict[str, tuple[Key, ...]]] = {
    "Toggles": (
        Key("b", "batching",
            "batching: one message for each proposal, or all of a cycle in one message and one round", "batching"),
        Key("s", "serialization", "serialization: MessagePack maps, Cap'n Proto columns, or MessagePack columns",
            "serialization"),
        Key("m", "consensus",
            "consensus: Byzantine (bft), Raft, or auto, where critical decisions need a Byzantine certificate",
            "consensus"),
        Key("o", "optimistic",
            "optimistic execution: build the order while the vote runs; nothing is sent before the certificate",
            "optimistic_execution"),
        Key("x", "multiplexing",
            "stream multiplexing: one ordered QUIC stream for each peer, or one for each message kind and round",
            "stream_multiplexing"),
        Key("z", "0-RTT", "0-RTT: a full handshake at each reconnect, or a resumed connection with early data",
            "zero_rtt"),
        Key("p", "parallel orders", "parallel orders: one after another, or 8 in flight", "parallel_orders"),
        Key("c", "async confirmation",
            "asynchronous confirmation: wait for each fill, or confirm in the background", "async_confirmation"),
        Key("d", "DTW kernel",
            "DTW kernel: SIMD batch, pruned top-k, auto (the faster of the two), plain Python, or scalar numba",
            "dtw_kernel"),
        Key("0", "all off", "all toggles to the baseline; the DTW kernel stays", "preset_0"),
        Key("9", "all on", "all toggles to the optimised preset; the DTW kernel stays", "preset_9"),
        Key("t–w", "your own switches",
            "the switches of your own strategy, where it has any (docs/strategy.md)",
            "switch_t switch_u switch_v switch_w"),
    ),
    "Look": (
        Key("1–6", "screens", "screens: monitor, compare, swarm, orders, profile, cycle",
            "screen_monitor screen_compare screen_swarm screen_orders screen_profile screen_cycle"),
        Key("tab", "next pane", "the next of those panels that share a place, where there is no room for all",
            "next_pane"),
        Key("h l", "other panel",
            "the panel before or after; the colour of its title says where the keys of tables act",
            "panel_before next_panel"),
        Key("Z", "zoom", "this panel over the whole screen, or all of them again", "zoom"),
        Key("[ ]", "before, next",
            "orders: the previous or next instrument; profile: the latency of the previous or next span",
            "one_before next_one"),
        Key("- +", "chart steps", "orders: show twice as many market steps on the chart, or half as many",
            "more_steps fewer_steps"),
        Key("D", "denials", "the latest decisions that the nodes denied, why, and who voted no", "denied"),
        Key("space", "freeze",
            "freeze the figures, or continue; the swarm trades on, and toggles and warnings stay live", "freeze"),
        Key("← →", "look back",
            "look back over what this monitor has seen: the last four minutes second by second, before that in longer"
            " steps; with shift ten steps at a time;"
            " ctrl+home and ctrl+end go to the start and to the present, and so do home and end"
            " while no row has the cursor. `tradetui replay` shows what came before this monitor opened",
            "earlier later much_earlier much_later start present"),
        Key("?", "help", "this help, for the screen that is shown; / searches it", "help"),
        Key("^p", "all commands", "search all commands, colour themes among them", ""),
        Key("q", "leave", "leave; asks whether trading continues", "leave"),
    ),
    "Act": (
        Key("K K", "kill switch",
            "kill switch, pressed twice within 5 seconds: no further order is sent and open ones are cancelled, at"
            " once. Every operator may, also while another is in control", "halt"),
        Key("R R", "resume trading",
            "resume trading, pressed twice; `tradetui resume` does the same. Every operator may, also while another is"
            " in control", "resume"),
        Key("a", "experiment", "start an interleaved experiment on toggles of your choice; press again to stop it",
            "experiment"),
        Key("enter", "accept",
            "compare screen: keep the setting that is certainly faster; a running experiment ends with that", ""),
        Key("e", "profile snapshot",
            "profile the leader for 2 s and write profile, spans, toggles and this picture to a folder in profiles,"
            " where the monitor was started, with a page that says what opens each file. On the compare screen: profile"
            " both settings of the last experiment, with the cost of each function per decision in each", "profile"),
        Key("f", "inject a fault",
            "inject a fault into a node: kill, pause, isolate or slow it, or make it lie; every figure then says so",
            "inject_fault"),
        Key("C", "control",
            "take control, or give it up. Only one operator at a time may switch toggles, compare, profile and inject"
            " faults, and the nodes enforce that; the name stands at the top right. Whoever loses control is told",
            "control"),
        Key("S", "settings",
            "edit the configuration file: every changed value is checked, and the file is written only if all are"
            " valid. Its setting `keys` binds each key of your own", "settings"),
    ),
    "Tables": (
        Key("↑ ↓ k j", "rows",
            "the row before or after; so do the wheel and a click. The cursor stays on its row when rows change places",
            "row_before next_row"),
        Key("pgup pgdn", "pages", "a page up or down", "page_up page_down"),
        Key("home end", "first row, last", "the first row, and the last", "first_row last_row"),
        Key("enter", "details", "all there is to tell of the row; so does a double click", "details"),
        Key("/", "filter", "show only rows that have the words you type, and no !word; esc shows all again", "filter"),
        Key("< >", "sort",
            "sort by the column before or after, with the cursor on the first row; so does a click on its head",
            "sort_before sort_next"),
        Key("r", "turn the order", "the other way round", "turn_order"),
        Key(".", "hide small spans", "hide spans whose own time is under 1 % of the cycle, or show them again",
            "hide_small"),
        Key("y", "copy the row", "copy the row, where the terminal lets programs do so (OSC 52)", "copy_row"),
        Key("Y", "save as CSV", "save the table as a CSV file in the session's folder `tables`", "save_table"),
        Key("esc", "back", "back, step by step: from messages, filter, order, cursor, zoom and frozen figures", ""),
    ),
}  # fmt: skip

Rows = tuple[tuple[str, str], ...]

SCREENS: Final[dict[str, Rows]] = {
    "monitor": (
        ("Time per cycle", "Each row is a span of the trading cycle, indented below the span that contains it. The "
         "solid bar is the span's own time; the thin line extends it to the p50 with everything nested in it; the "
         "upright tick is the p99. The column “own” is the span's share of the cycle: all rows add up to 100 %, with "
         "“untimed” for what no span covers. The largest is highlighted. “+3” means that three nested spans are folded "
         "into the row. “Behind” is work that continued after the cycle had ended. The figures cover the last 200 "
         "cycles that ran under the present toggles and never mix two settings."),
        ("Throughput", "Cycles a second and the median cycle time, now and for every past second."),
        ("Consensus", "The protocol in force, its epoch and term (view, in Byzantine mode), and how long a round of "
         "votes takes; rounds that run at the same time count as one. For every node: its role, its commit index, its "
         "lag (how many entries it was behind the leader when it last reported), and the round trip from the leader. "
         "● leads, ○ follows, ! has no link, × is unreachable."),
        ("Toggles", "Each key with its present value and, after the arrow, the value that pressing it gives. A change "
         "takes effect at the next cycle, on every node. Its first cycles are compared with the last ones before it at "
         "once; “3 → 12 cycles” says how many count. The ratio is the time before divided by the time after, so "
         "above 1 a cycle is faster now. With 30 cycles on either side it is one of medians, with an interval (block "
         "bootstrap) that is made anew after 60, 120 and 240 cycles and holds at 95 % over all four. A ratio stays "
         "grey while the machine itself may have changed its speed by as much; an experiment (a) can tell. Another "
         "change, another leader, a fault or a profile ends the comparison."),
    ),
    "compare": (
        ("Experiment", "It runs the two values of a toggle in turn, in blocks A B B A or B A A B of 8 cycles, and "
         "drops the first 2 cycles of each block. Each replicate gives one ratio first / second, in which a steady "
         "drift of the machine cancels out; above 1 the second value is faster. What a "
         "toggle brings is told from off to on, also where it was on at first. It stops when the 95 % interval "
         "is within ±2.5 %, or within 15 % of a larger effect. If it is still wider after 300 replicates, the answer "
         "is that it cannot tell. “What-if” is the upper limit that Amdahl's law gives before the run."),
        ("While it runs", "The interval narrows with each replicate. It is wider than the one at the end, because it "
         "stays right however often you look. Once it leaves out 1, one setting is certainly faster: enter then ends "
         "the experiment and keeps that setting. Without any difference this comes about in at most 5 of 100 "
         "experiments. The p99 is compared from the twelfth replicate on."),
        ("Several toggles", "They make a factorial design with main effects and interactions. From four toggles on "
         "only a fraction of the combinations runs, and interactions joined by “=” share one figure."),
        ("Spans", "“Alone” is how many times as fast the cycle would be if only that span's own time had changed "
         "(Amdahl); of 30 intervals, one or two miss by chance."),
    ),
    "swarm": (
        ("Nodes", "A bar shows where a node's log ends. ● leads, ○ follows, × is unreachable, ! was caught lying."),
        ("The last minutes", "Where there is room: messages a second, and how far each node was behind the leader, a "
         "column a second. A gap is a second in which the node could not be reached."),
        ("Links", "Round trips in ms, as the node in the row sees them; z means that the connection was resumed by "
         "0-RTT. They are the connection's own: an injected fault holds back messages, and does not show in them. "
         "Below are messages that were dropped under load, and connections that were refused, with the reason."),
        ("Faults", "What nodes hold against one another, with proof or on suspicion."),
    ),
    "orders": (
        ("Price", "The closing prices of one instrument, a column a market step, as of the last second; ▲ bought and ▼ "
         "sold mark our fills, ┄ is the average price of what is held. Under it is the equity of the whole account, "
         "from the lowest to the highest value shown. On a new lap of a recording prices begin anew."),
        ("Life cycle", "The latest orders by state, with the reasons; those that the gateway denied were never sent. "
         "Below are decisions that became no orders, as the nodes denied them. D, on any screen, "
         "lists the latest with what each node thought of them."),
        ("Orders", "The latest 200 and the chosen one, which chart and book follow. "
         "The totals are of the whole session. Unfilled are those that the venue rejected, "
         "and those that ended before they were filled."),
        ("Profit", "Since the session began; drawdown is the largest fall from an earlier high."),
        ("Book", "The venue's, read once a second; ● marks our own part of a level."),
    ),
    "profile": (
        ("Ranking", "Spans by own time. Percentiles come from HDR histograms of every cycle since this monitor opened "
         "that ran under the present toggles, whichever node led. “÷2” and “gone” say how much faster the whole cycle "
         "would be if the span took half its time, or none (Amdahl). A span stalls where its p99.9 is at least five "
         "times its p50."),
        ("Over time", "One span's latency, a column a second, darker for more cycles."),
        ("Flame view", "The last profile snapshot (e): a row for each depth of calls, as wide as its share of the "
         "samples. The time in which the leader waited is left out."),
    ),
    "cycle": (
        ("The last cycle", "On one time axis: the leader's spans, then when the other nodes judged its proposals and "
         "handled its consensus messages, then when gateway and venue worked on its orders. A gap in all rows is "
         "waiting, for the network, the disk or a processor core. Refreshed every two seconds."),
    ),
}  # fmt: skip
"""By mode: its panels."""
EVERYWHERE: Final[Rows] = (
    ("first line", "The market with its step and lap; at the right who is in control and whether the swarm trades. Of "
     "a live market how old the last price is, and “budget”: the part of a step's time that the last cycle took. An "
     "order is denied as too old once it is a whole step behind its prices. Waiting for prices and for the gateway "
     "counts too, so that can happen far below 100 %."),
    ("red and yellow lines", "What needs a person, the worst first, above every dialog too. Each vanishes by itself "
     "when it is over; only what a node was caught at stays, as its signatures prove it. The setting on_alert (S) "
     "sends such alerts to a command or a web address."),
    ("with", "Settings that apply to every figure on the screen, and faults that were injected."),
)  # fmt: skip

DETAILS: Final[Rows] = (
    ("a span", "What it measures; its time in the last cycles, with p50, p99 and share of the cycle under each of the "
     "last settings; then the toggles that save time in it, with what each was measured to bring. Their keys work "
     "here."),
    ("an order", "Its way, with the time of each step: who proposed it and why, what the first nodes to answer "
     "thought of it, its entry in the log, gateway, venue and fills; or where it ended, and why."),
    ("a node", "What it does, its memory and processor time, its place in the log, its links, and what it told last."),
    ("an instrument", "Its chart and its book."),
    ("an event", "The whole text."),
)  # fmt: skip
"""What Enter opens on a row."""

REFUSALS: Final[dict[str, str]] = {
    "price band": "the limit price is too far from the last one",
    "position limit": "the position would become too large",
    "exposure limit": "all positions together would become too large",
    "notional limit": "the order is worth too much",
    "stale data": "the node's own prices have not come that far",
    "memory": "when prices moved like this before, the node's trades on this side lost money",
    "duplicate": "this step was decided before",
    "stale state": "it was held against the limits too long ago",
    "halted": "the kill switch is on",
    "reducing": "only what makes a position smaller is ordered",
    "order rate": "too many orders a second",
    "var budget": "the value at risk would be beyond its budget",
    "daily loss": "the loss of the day is beyond its limit",
    "clock skew": "the clocks of two nodes are too far apart",
    "short sale": "it would sell more than may be sold short",
    "bar differs": "the node's exchange told it other prices",
}
"""Why a node, or the swarm's rules, denies a decision: by the name of each `core.model.proposals.Veto`."""

GLOSSARY: Final[Rows] = (
    ("0-RTT", "a connection that is resumed with data in its first packet, without waiting for a handshake"),
    ("Amdahl's law", "what the whole gains if a part becomes faster: little, if the part is small"),
    ("basis point", "a hundredth of a per cent"),
    ("batch", "several proposals in one message and one round of votes"),
    ("budget", "of a live market: the part of a step's time that a cycle took"),
    ("Byzantine", "of consensus: safe even if some nodes lie; 4 nodes bear one liar, 7 bear two"),
    ("certificate", "the signatures by which nodes have agreed; without one the gateway sends no order"),
    ("checkpoint", "a state that the nodes certified, so that the log before it can go"),
    ("commit index", "the last entry of the log that is agreed on"),
    ("cycle", "one pass from the market step to its orders"),
    ("decision", "a proposal after the vote: accepted or denied"),
    ("drawdown", "how far equity fell from an earlier high"),
    ("drift", "cycles that became slower, though toggles and leader are the same"),
    ("DTW", "dynamic time warping: how alike two price curves are, if one may run faster for a while"),
    ("epoch", "the time during which the same nodes vote by the same protocol"),
    ("equity", "cash and all positions at their last prices"),
    ("equivocate", "to sign two statements that contradict each other"),
    ("gateway", "the only process that holds the venue's keys and sends orders"),
    ("inclusive time", "of a span, with everything that is nested in it"),
    ("interval", "where the true figure lies, 95 times out of 100"),
    ("lag", "how many entries of the log a node is behind the leader"),
    ("lap", "one pass through a recording; then it begins again"),
    ("leader", "the node that runs the trading cycle; if it dies, another one takes over"),
    ("lot, tick", "the smallest step of a quantity, and of a price"),
    ("mark", "the last price, by which a position is valued"),
    ("microprice", "the middle of the best prices, nearer to the side where less is on offer"),
    ("order flow", "what came to the bid or left the ask, less what did the opposite; above 0, buyers press"),
    ("own time", "of a span, without what is nested in it; all own times add up to the cycle"),
    ("p50, p95, p99", "half of all cycles are faster than the p50 (the median), 95 and 99 of 100 than the others"),
    ("proposal", "buy, sell or hold, with size and price; the leader makes one for each instrument"),
    ("Raft", "a consensus that trusts its nodes, and needs fewer messages"),
    ("realised", "profit of what was closed again, after fees; unrealised: of what is still held"),
    ("replicate", "one run of all settings of an experiment; more of them make the interval narrower"),
    ("Retry", "QUIC's request that a caller prove its address; usual while many connect at once"),
    ("round", "one vote of the nodes"),
    ("round trip", "the time until an answer is back"),
    ("shed", "of a message: dropped, since its receiver was away or too slow; consensus sends again what is needed"),
    ("span", "a timed part of the cycle"),
    ("term, view", "the time of one leader; Byzantine consensus calls it a view"),
    ("toggle", "an optimisation that can be switched while the swarm trades"),
    ("untimed", "the part of a cycle that no span covers; shown, never hidden"),
    ("value at risk", "a loss that is exceeded in 2.5 % of all steps"),
    ("venue", "where orders are matched: the embedded exchange, or another"),
    ("veto", "a node's signed word against a proposal, with the reason"),
)
