"""The help texts for screens, keys and terms, used by `?` and by docs/reference/monitor.md."""

from __future__ import annotations

from typing import Final, NamedTuple


class Key(NamedTuple):
    key: str
    short: str
    """Label in the key overview of `?`; at most 20 characters."""
    text: str
    names: str
    """Action names for the setting `keys`, separated by spaces if the row describes several keys."""


KEY_GROUPS: Final[dict[str, tuple[Key, ...]]] = {
    "Toggles": (
        Key("b", "batching",
            "batching: one message per proposal, or one message and one round for the whole cycle. Pays with many"
            " proposals per cycle. To measure it: `tradetui bench toggles b`",
            "batching"),
        Key("s", "serialization",
            "serialization: MessagePack maps, Cap'n Proto columns, or MessagePack columns. The gain comes"
            " from the packed layout of both kinds of columns, not from the library. Pays with batching on a narrow"
            " link (i). To measure it: `tradetui bench toggles s`",
            "serialization"),
        Key("m", "consensus",
            "consensus: Byzantine (`bft` in settings), Raft, or auto, where critical decisions need a Byzantine"
            " certificate. Raft and auto pay even on loopback, because they need fewer voting phases. To measure auto"
            " over slow links: `tradetui bench toggles m`",
            "consensus"),
        Key("o", "optimistic",
            "optimistic execution: the nodes judge an entry while they vote on it, in every consensus mode."
            " No order leaves without the certificate and the opinions. Saves one"
            " round trip per cycle, so it pays most over slow links. To measure it there: `tradetui bench toggles o`",
            "optimistic_execution"),
        Key("x", "multiplexing",
            "stream multiplexing: one ordered QUIC stream per peer, or one per message kind and eight on which"
            " rounds rotate. Shortens the slowest rounds when packets are lost with many rounds in flight. Without"
            " loss it makes no clear difference to a cycle. To measure it: `tradetui bench toggles x`",
            "stream_multiplexing"),
        Key("z", "0-RTT",
            "0-RTT: a full handshake at each reconnect, or a resumed connection with early data. Pays only when"
            " nodes reconnect, never in a steady cycle; orders and commands always wait for the handshake. To measure"
            " it: `tradetui bench toggles z`",
            "zero_rtt"),
        Key("p", "parallel orders",
            "parallel orders: one after another, or 8 in flight. Pays with a slow venue. To measure"
            " it: `tradetui bench toggles p`",
            "parallel_orders"),
        Key("c", "async confirmation",
            "asynchronous confirmation: wait for each fill, or start the next cycle while the gateway journals and"
            " sends the orders, as soon as it has room for more. Pays when both deciding and the venue take time."
            " To measure it: `tradetui bench toggles c`",
            "async_confirmation"),
        Key("d", "DTW kernel",
            "DTW kernel: SIMD batch, pruned top-k, auto (the faster of the two), plain Python, or scalar numba."
            " Plain Python stalls trading, so the monitor asks first; press `d` again to skip it."
            " Pruned top-k pays with a large pattern library. To measure it with 40,000 patterns:"
            " `tradetui bench toggles d`",
            "dtw_kernel"),
        Key("0", "all off", "all toggles to the baseline; the DTW kernel stays", "preset_0"),
        Key("9", "all on", "all toggles to the optimised preset; the DTW kernel stays", "preset_9"),
        Key("⌫", "undo", "backspace undoes your last toggle, preset or kept setting; repeat it to undo more", "undo"),
        Key("t–w", "your own switches",
            "the switches that your own strategy defines, if any (docs/guides/strategy.md)",
            "switch_t switch_u switch_v switch_w"),
    ),
    "Look": (
        Key("1–7", "screens", "screens: monitor, compare, swarm, orders, profile, cycle, signals",
            "screen_monitor screen_compare screen_swarm screen_orders screen_profile screen_cycle screen_signals"),
        Key("U", "unfold the stages", "screens 1, 2, 5 and 6: show every span and its identifier, or fold them again",
            "unfold"),
        Key("tab", "next pane", "show the panels that do not fit in the window", "next_pane"),
        Key("h l", "other panel",
            "focus the previous or next panel; table keys act on the panel whose title is highlighted",
            "panel_before next_panel"),
        Key("Z", "zoom", "enlarge the focused panel to the whole screen, or show all panels again", "zoom"),
        Key("[ ]", "previous, next",
            "show the previous or next instrument (orders and signals screens), span (profile screen) or cycle (cycle"
            " screen)",
            "one_before next_one"),
        Key("- +", "time range", "double or halve the time range of the price chart or of a cycle's timeline",
            "more_steps fewer_steps"),
        Key("{ } W", "slow cycles",
            "show the previous, the next or the slowest slow cycle; press W again for the next slowest. While a cycle"
            " is selected, ← and → select its neighbours",
            "previous_slow_cycle next_slow_cycle slowest_cycle"),
        Key("D", "orders not sent",
            "show why orders were not sent, and list the latest that the nodes vetoed or their rules denied", "denied"),
        Key("space", "freeze",
            "freeze or unfreeze the figures; the swarm keeps trading, and toggles and warnings stay live", "freeze"),
        Key("← →", "look back",
            "step through this monitor's history: second by second at first, and in longer steps further"
            " back. Hold shift for ten steps at a time. ctrl+home and ctrl+end jump to the start and to the present,"
            " as do home and end if no row is selected. Use `tradetui replay` for the time before this monitor opened."
            " On the signals screen, these keys go through market steps",
            "earlier later much_earlier much_later start present"),
        Key("?", "help", "show the help for the current screen; / searches it", "help"),
        Key("^p", "all commands", "search all commands, including colour themes", ""),
        Key("^z", "suspend",
            "suspend the monitor and return to the shell; `fg` resumes it. The swarm keeps trading. Refused during an"
            " experiment, a profile or a tuning, which need the monitor to restore the toggles", "suspend"),
        Key("q", "quit", "quit the monitor; asks whether trading should continue", "leave"),
    ),
    "Act": (
        Key("K K", "kill switch",
            "kill switch (press twice within 5 seconds): immediately stop sending orders and cancel open ones. Stops"
            " that rest at the venue stay, and all other stops are off. Any operator can use it, even while another is"
            " in control", "halt"),
        Key("R R", "resume trading",
            "resume trading (press twice), like `tradetui resume`. Any operator can use it, even while another is in"
            " control", "resume"),
        Key("F y", "close positions",
            "close all positions and then only reduce, like `tradetui flatten`; confirm with y", "flatten"),
        Key("T", "tune",
            "find the best setting, like `tradetui tune`, and end on the conclusion (2). Raft"
            " is tried, but the swarm keeps its consensus. Any key ends the tuning with what it has. It is refused on"
            " other hosts and at an outside venue", "tour"),
        Key("a", "experiment", "start an interleaved experiment on toggles of your choice; press again to stop it",
            "experiment"),
        Key("A", "settle last key",
            "start a short experiment that alternates the settings before and after the last toggle change or, on the"
            " compare screen, the two sides of the selected row", "settle"),
        Key("enter", "accept",
            "compare screen: return to the selected row's setting. Without a selection, keep the setting that an"
            " experiment found significantly faster, and end the experiment if it is running",
            ""),
        Key("L", "program's cycle", "profiled program: time another function or loop as the cycle", "choose_cycle"),
        Key("e", "profile snapshot",
            "profile the cycle in all processes for 2 to 4 s, or at the next cycle if they are far apart. Writes"
            " `report.html`, which links to the profile, a trace and the results, to a folder under `profiles` in"
            " the monitor's working directory, or else in the session's folder. On the compare screen: profile both"
            " sides of the selected row or of the last experiment, and compare each function's and wait's cost",
            "profile"),
        Key("f", "inject a fault",
            "inject a fault into a node: kill, pause, isolate or slow it, or make it lie or invent a trade; figures"
            " are labelled with the fault", "inject_fault"),
        Key("i", "inject condition",
            "inject distance, packet loss, a slow exchange or a narrow link into the whole swarm, to see when each"
            " toggle pays. Each condition has its own statistics. Refused with an outside venue", "inject_condition"),
        Key("C", "control",
            "take or release control. The nodes let only one operator at a time switch toggles, run experiments,"
            " profile and inject faults. That operator's name is shown at the top right, and an operator who loses"
            " control is notified", "control"),
        Key("S", "settings",
            "edit the configuration file; it is saved only if every changed value is valid. Use the setting `keys` to"
            " rebind keys; your binding wins over a default key", "settings"),
    ),
    "Tables": (
        Key("↑ ↓ k j", "rows",
            "select the previous or next row, or use the mouse. The cursor follows its row when the order changes",
            "row_before next_row"),
        Key("pgup pgdn", "pages", "move one page up or down", "page_up page_down"),
        Key("home end", "first row, last", "go to the first or last row", "first_row last_row"),
        Key("enter", "details", "show the details of the selected row; a double click does the same", "details"),
        Key("/", "filter", "show only rows that contain the words you type; !word excludes rows; esc clears the filter",
            "filter"),
        Key("< >", "sort",
            "sort by the previous or next column and select the first row; clicking a column header also sorts",
            "sort_before sort_next"),
        Key("r", "reverse the order", "reverse the sort order", "turn_order"),
        Key(".", "hide small spans", "hide or show spans whose own time is a tiny part of the cycle", "hide_small"),
        Key("y", "copy the row", "copy the row to the clipboard, if the terminal supports OSC 52", "copy_row"),
        Key("Y", "save as CSV", "save the table as a CSV file in the session's `tables` folder", "save_table"),
        Key("esc", "back", "clear one thing per press: messages, filter, sort order, selection, zoom, frozen figures",
            ""),
    ),
}  # fmt: skip

Rows = tuple[tuple[str, str], ...]

FLAME_VIEW: Final = (
    "Press e to take a profile; tab switches between this view and the ranking. Each row is a call depth, and each box "
    "is as wide as its share of the cycle. › marks folded wrapper functions (. unfolds them), and · a box too narrow "
    "to name. ↓ or a click selects a box, the arrow keys move, enter zooms in, escape zooms out, and / searches. "
    "Zoom in on a box without a name to see its callees."
)
HOTTEST: Final = (
    "Hottest functions",
    "This table ranks functions by own time. The selected function, or the matches of a search, are marked ● in the "
    "graph; enter goes there.",
)

RESULTS: Final[Rows] = (
    ("Conclusion", "The total compares the session's first setting with its last: by an experiment on those two, or "
     "else by their cycles. It is not the product of the keys' gains."),
    ("What each key did", "Each setting that has run has a row, named by the key that led to it; ● marks the running "
     "one. Times are means, and the bars divide them into stages on one scale. ! refers to a warning below the rows."),
    ("Gain", "The gain is the quotient of the row's two times, with a 95 % interval. The first time is that of the "
     "setting under “from”. “Before/after” uses the cycles around the change. “Experiment” is more precise, and "
     "“factorial” is averaged over an experiment's other toggles. “Unclear” means that the interval contains 1. "
     "└ marks a further comparison of the same setting."),
)  # fmt: skip

TAIL: Final = (
    "Slowest 1 %",
    "The second line splits by cause the time that the slowest 1 % of cycles took beyond a usual cycle. If too few "
    "cycles ran with the present settings, or none of the slowest has a trace, it names the latest slow cycles.",
)
WAITING_BARS: Final = (
    "The shaded part of a bar (░) is waiting, as for the disk, the network or another process; it is estimated from "
    "recent traced cycles. The solid part is CPU-bound: the process computes, or is queued for a CPU."
)
CYCLE: Final[Rows] = (
    ("Cycles", "“Overview” shows the slowest cycle of each column's range, on a square-root scale; in “detail”, each "
     "bar is one cycle. Click either to select a cycle. ! marks a cycle that was much slower than usual. Slow cycles "
     "are traced, and so is a sample of the usual ones. Of older cycles, only traced ones remain (┄ marks the usual "
     "ones). The title counts slow cycles that were skipped to limit the cost of tracing. Without a selection, the "
     "screen follows the latest slow cycle; escape returns to that."),
    ("Explanation", "The sentence names the largest part of the extra time, its process and, if known, the line of "
     "code. Below is the time by cause on the critical path, which is the chain of work and waiting that determined "
     "the cycle's length; + is the time beyond a usual cycle. For a cycle without a trace, the panel says why it has "
     "none. If a measured process lacks Linux's /proc, the last lines name the causes that cannot be detected."),
    ("Timeline", "The critical path and a usual cycle share one scale. Each process has a lane, and the stages "
     "follow in the order of their main work. ▇ is on the critical path, ▂ off it, and · is idle or not measured. "
     "The colour is the cause. A very short piece is merged with a neighbour and drawn as the larger cause; "
     "enter lists a lane's exact times. + or a click on the axis zooms in, and ← → then pan. ↓ reaches hidden rows, "
     "and U shows the identifiers of spans."),
    ("Letters", "With NO_COLOR or a theme of 16 colours, letters mark the causes, in capitals on the critical path: "
     "G garbage collection, T another thread held the interpreter lock, E another task blocked the event loop, Q "
     "waiting for a CPU, D disk, N network, L lock or sleep, C child process, F process frozen, U unknown. Another "
     "thread or task is drawn in the culprit's lane. Long stretches are named: [disk] is on the critical path, and "
     "(disk) is off it."),
)  # fmt: skip

SCREENS: Final[dict[str, Rows]] = {
    "monitor": (
        ("Slowest", "The sentence at the top names the stage that takes most of the cycle, and the key most likely "
         "to help. If other programs slow the swarm down, the line below it says so. The bars show the "
         "mean cycle before the last key and after it, divided into analysis (from market data to strategy), "
         "consensus, orders and other time."),
        ("To fill", "Beside the cycle time is the mean time from the cycle's start, or on a live market from the bar's "
         "close, until the gateway has an order's fill. ≥ means that some orders expired or were left waiting. They "
         "count with at least their lifetime, and the second line gives their number."),
        ("Bar close to order", "On a live market, the top of this screen and the timeline (6) run from the bar's "
         "close until the exchange acknowledges the step's first order: waiting for the bars, analysis, consensus, "
         "the gateway's checks and journal, and the round trip to the exchange (for paper orders, to the embedded "
         "venue). The other panels cover only the cycle."),
        TAIL,
        ("Time per stage", "Each stage has its mean time and its share of all time; a full bar is the whole cycle. "
         f"“Backlog” is the leader's wait for room at the gateway, with c on. {WAITING_BARS} “Other” is time that no "
         "span covers. U unfolds the stages into spans, each indented below its parent: “self” is a span's share "
         "without its nested spans, “+3” means that three spans are folded into the row, “rare” that a span ran in "
         "too few cycles to have that percentile, and “in background” marks work that continued after the cycle. The "
         "figures cover recent cycles, and never mix two settings."),
        ("Optimisations", "A switch is off (○──) or on (━━●). A choice has one dot per value (○●○), and its key "
         "selects the next. Backspace undoes your last toggle or preset. A change "
         "takes effect on every node at the next cycle."),
        ("Last key", "This panel shows the newest result of screen 2, in the direction of the last key. Its first "
         "sentence is the verdict. Below are the mean times of the whole cycle, of an order until its fill, and of "
         "the stage that the key acts on; “≥” means that some orders expired or were overdue. Each ratio has a 95 % "
         "interval. “Unclear” means that the interval contains 1; A then settles it by alternating the toggle. "
         "Rounds, bytes and messages are medians per cycle, counted at the leader. For x, the panel shows the "
         "streams in use on the leader's busiest link. For z, it shows the resumed reconnects; kill node 1 (f) to "
         "cause some. A new leader, a fault, another condition or a pause ends the comparison."),
        ("Consensus", "In a round, the leader proposes a log entry and the nodes commit it. The total counts the "
         "rounds since the nodes started; “+” means that those of a node that restarted before this monitor opened "
         "would be missing. A round's time is a median, and concurrent rounds are timed as one. The next row divides "
         "the stage's mean time: the wait for the nodes' opinions, the rounds (“voting”), and encoding and sending "
         "(“other”). The leader shows its last committed entry, and each "
         "follower how far it is behind. “Reply” is the round trip of the leader's last heartbeat, including the "
         "time until both nodes were free to handle it. ● leader, ○ follower, ! no link or not voting, × "
         "unreachable."),
        ("Throughput", "Each column is the number of cycles in one second; a slow cycle is spread over the seconds "
         "until the next one. On a live market, each column is instead "
         "the time of one cycle. ↑ marks a toggle change, a fault, a node "
         "that became unreachable, a new leader or a profile. Cycles without records, such as those under the "
         "profiler, are averaged over their seconds. Under a pace, the first row has the rate of the latest steps, "
         "and how late the last one started."),
    ),
    "compare": (
        *RESULTS,
        ("Rows", "Enter returns to the selected row's setting, A settles its gain by experiment, and e profiles both "
         "sides. Rounds and bytes are the leader's medians per cycle. Each injected condition or fault has its own "
         "heading. After an experiment, tab exchanges the table for the stages that changed."),
        ("Experiment", "An experiment alternates the two values of a toggle in short blocks of cycles, so that "
         "changes in the machine's speed affect both alike. The result is the ratio of mean cycle times, always from "
         "off (A) to on (B). The experiment stops when its 95 % interval is narrow enough, or "
         "ends as “unclear”. The bars show the cycle time under each setting. U unfolds the statistics: "
         "“what-if” is the upper bound that was predicted before the run, ● is the estimate, ├─┤ its interval "
         "and ┊ no change."),
        ("Choosing values", "The toggles s, m and d have more than two values. The dialog proposes the baseline value "
         "against the current one, or against the next one if they are the same. ← changes the first value and → the "
         "second. The current value is restored afterwards, even if it was not compared; enter then switches to the "
         "faster of the two. The dialog estimates the duration from the current rate of cycles."),
        ("Time to the fill", "The mean time from a cycle's start until its orders are filled is compared in the same "
         "way. Expired and waiting orders count with at least their lifetime, and “≥” marks such a time. If the faster "
         "setting delays or loses fills, the verdict says so, and enter asks before keeping it."),
        ("Settling a key", "The key A alternates the two sides of the selected row, or else of the last key. It is "
         "quicker and less precise than a full experiment."),
        ("While it runs", "The confidence interval of the speed ratio narrows as the experiment runs. It is wider "
         "than the final interval so that it stays valid however often you look. Once it excludes 1, one setting is "
         "significantly faster: press enter to end the experiment and keep that setting."),
        ("Several toggles", "Selecting several toggles for an experiment runs a factorial design with main effects "
         "and interactions. With many toggles only a fraction of the combinations runs, so some "
         "interactions cannot be told apart: they are joined by “=” and share one estimate."),
        ("Stages that changed", "A stage is listed if its change is too large for chance, given the number of spans, "
         "and matters to the cycle. U unfolds a table of all spans, in which only such changes are coloured. If not "
         "all spans fit, those that changed least are hidden and the title counts them; sort or filter the table to "
         "reach them."),
    ),
    "swarm": (
        ("Who votes", "The first line counts the nodes that vote, the nodes that trading needs, and how many more can "
         "fail. The number needed is the same in every mode: Raft commits with a majority, but a Byzantine quorum "
         "must check each decision, such as 4 of 5 nodes. The second line names the nodes that are not counted. "
         "“Reliably” means that others may be voting too: a node that lies, is catching up, or is hidden only from "
         "this monitor."),
        ("Verified orders", "The last line above the diagram says whether the nodes verify each order against their "
         "own run of the strategy, or check only its limits. If they refuse the leader's plan, that round replaces "
         "the vote for 30 s: the followers compare their plans with each other, and then refuse. To see it, trade a "
         "strategy of your own, and press f, the leader's number and i."),
        ("Vote", "The diagram shows one measured vote, from the leader's request for opinions to the commit. Each "
         "node has a lane, and time runs to the right. The solid, numbered lines are the message delays: the chain "
         "of messages that the leader waited for. • is the arrival of another message, » one beyond the scale, and × "
         "a lost one. █ is a check, ▒ a sync to disk, ◆ a quorum and ✓ the commit; short work is drawn wider than it "
         "was. If room is short, only the numbered messages have lines, and nodes may share a lane. The count "
         "includes repeats, and the backlog: votes on earlier entries. + marks a lower bound. A new sample appears "
         "every few seconds; space holds it. docs/reference/measurements.md explains how votes are sampled."),
        ("Byzantine delays", "A Byzantine round has two phases of signed votes, which the leader relays. Over slow "
         "links the nodes broadcast their votes instead, which saves a message delay and takes more messages. The "
         "opinions take a round trip before the votes, unless o is on."),
        ("Two votes", "After m or o, the last vote before the change stays above the new one, on the same scale. Both "
         "are single samples; run an experiment (a) to measure the difference. Just after a change of leader, the "
         "election takes the upper place, with its own scale. Tab turns to the nodes, links, faults and events, and "
         "to the last election."),
        ("Notes on a lane", "“Slow” marks a node whose replies were all clearly later than the others'. “Vetoed” "
         "counts the decisions that it objected to; a node that gives false opinions vetoes many that the others "
         "accept. A dashed lane was not measured. On several hosts, “clock ±” is how far the lane may be shifted "
         "against the leader's, so a message can seem to arrive before it left."),
        ("Nodes", "The leader shows its last committed entry, and each follower how far it was behind the leader when "
         "it last reported; enter shows its own indices. ● leader, ○ follower, × unreachable, ! caught lying or not "
         "voting. In the bar, ■ is committed, □ pending and · missing; the thin line shows how much of that log the "
         "leader has confirmed. On several hosts, the panel also shows each node's and gateway's address."),
        ("Recent history", "If the window has room, this panel shows each node's consensus messages per second and "
         "its lag behind the leader, one column per second. A gap means that the node was unreachable."),
        ("Links", "This table shows the round trip of the last heartbeat in ms, as measured by the node in each row. "
         "It includes the time until both nodes were free to handle the heartbeat, so it rises with load, but it "
         "excludes delays from injected faults. z marks a connection resumed with 0-RTT. Below are dropped messages "
         "and refused connections. Every swarm drops a few messages while it starts, and checks the address of new "
         "connections; neither is a fault."),
        ("Faults", "This panel appears when there is something to list: injected faults, unreachable nodes, and "
         "misbehaviour that nodes report about each other, either proven or suspected."),
    ),
    "orders": (
        ("Open positions", "The title says which prices are used: the middle of the current quotes, or else the last "
         "close. “Entry” is the average price of the lots that are still open, first in, first out, and “profit” is "
         "measured from it, after entry fees. › marks the instrument of the price chart and the book."),
        ("Stops", "A stop “at close” acts when a bar closes at or beyond it. Any other "
         "stop is “resting” as an order at the venue, or “watched” by the running swarm. It is “unconfirmed” while no "
         "gateway can tell which, “passed” while only the quote is beyond it, “triggered” until the position is "
         "closed, and “off” while it cannot act. “At risk” is the loss from the shown price to the stop; a gap, the "
         "spread and fees add to it. “Dust” is too small to sell."),
        ("Price", "The chart shows the closes of one instrument, followed by its current quote on a live market. ▲ "
         "bought and ▼ sold mark our fills. Lines mark the entry, the target, and the level at which the stop would "
         "act: that of its order, if one rests. A dotted level cannot act now, or is unconfirmed. An arrow means that "
         "the level is beyond the scale. "
         "Recorded prices are traded in a loop, and the prices start again with each pass."),
        ("Round trips", "A round trip is one position from entry to exit. The figures are those of `tradetui pnl`, "
         "after fees, since the bot's first start. They are read from the session's folder every 10 s or more, so a "
         "replay and a swarm on other hosts have none. Below them are the last 30 orders that reduced a position. "
         "“Bar” is the last close before the order, and a short position has a negative quantity."),
        ("Profit", "The chart shows the profit since the session's start: gains above the zero line, losses below. • "
         "is buy-and-hold: equal amounts of all that is listed, bought at the first close without fees, and again "
         "with each pass through recorded prices. If it dwarfs the profit, it gets the upper chart, with its own "
         "scale. The strip below is the drawdown, the fall from an earlier high. ≈ marks an approximate drawdown, as "
         "from a node that missed steps; `tradetui pnl` gives the exact figure. If the account's figures do not "
         "all fit, click the panel or move to it, and press Z."),
        ("Life cycle", "This panel counts the latest orders by state, with reasons. Below, it counts the trades of "
         "the whole session that differed from the strategy's request; → names the setting that controls each "
         "reason. Nodes veto an order, the swarm's rules or the gateway deny it, and the venue rejects it. An order "
         "that was too late has expired. Press D on any screen for all reasons."),
        ("Orders", "This table lists the latest orders; the price chart and the order book follow the selection. "
         "Totals cover the whole session. A sent order is filled, unfilled, rejected by the venue, or still open. "
         "“Not sent” counts orders that were vetoed or denied, or that expired before they reached the venue. "
         "“Cuts” appears once a limit or the lot size has reduced or dropped a trade; D counts these by "
         "reason."),
        ("Book", "This panel shows the venue's order book, read once per second; ● marks our own quantity at a level."),
    ),
    "profile": (
        ("Ranking", "This table ranks the parts of the cycle by own time, which excludes nested parts; “rest of "
         "orders” is the time of that stage outside its parts. “If halved” and “if removed” give the speed-up of the "
         "whole cycle if the part took half its time, or no time, and “fill if halved” that of the time to the fill. "
         "They come from a replay of the cycles, and “≤” marks an upper bound. “Try” has the key that the first "
         "screen advises, and other useful keys after “then”. “Worth it” marks a part with a large gain. A part "
         "“stalls” if it is usually quick, but causes most of the delay of slow cycles. No part gets a verdict while "
         "the first screen blames an overloaded machine."),
        ("Percentiles", "U replaces the ranking with every span's identifier and percentiles, which include nested "
         "spans. They come from HDR histograms of all cycles under the current toggles since this monitor opened, "
         "whichever node was leader."),
        ("Over time", "This heat map shows the latency of one stage of the trading cycle. Each column is a second and "
         "each row a latency range; the fuller a cell, the more trading cycles had that latency."),
        ("Flame view", f"{FLAME_VIEW} The graph follows the cycle's critical path: the stages of screen 1, then the "
         "processes that each stage waited for, then their functions. A name in brackets is time in which nothing "
         "computed. Sampling slows the swarm, so each stage is scaled to its time before. After an A/B profile the "
         "graph shows B: ▼ is less time per decision than in A, ▲ more, and ~ too few samples to tell; changes in the "
         "machine's load are not accounted for."),
        HOTTEST,
    ),
    "cycle": CYCLE,
    "signals": (
        ("The sentence", "The screen opens with the selected instrument: the position that the strategy wanted, what "
         "the limits allowed, what was held before this step, and what was traded. Each rule that made a difference "
         "follows, with the setting that controls it. ↑ and ↓ select an instrument, here and for the orders screen."),
        ("Steps", "The screen shows the latest market step, so its figures change when a bar closes. ← and → pin an "
         "earlier or later step while trading or the replay continues, and escape follows the latest again. If steps "
         "come too fast to keep them all, the line below the sentence says how many are kept. Panels that the "
         "strategy does not use are left out, and what a recording lacks reads “not recorded”."),
        ("Instruments", "Each row has the signal as a bar from -1 (short) to +1 (long), the target position within "
         "the limits, the position held, earlier orders that were still open (“pending”, counted as filled), and the "
         "outcome with its reasons. “Gap too small” means that the position is within the no-trade band around its "
         "target. That band also shortens most orders, which only the sentence mentions. “Bad precedents” is a veto "
         "by the trade memory. The title counts vetoed, denied and expired orders as not sent. Type `/vetoed` to "
         "list only vetoes. Enter shows the instrument's price chart on the orders screen."),
        ("Closest pattern", "The upper curve is the instrument's latest prices, and the lower one the most similar "
         "pattern in the library, both scaled to the same mean and deviation. Dotted lines join some of the moments "
         "that DTW matched: a slanted one means that it stretched time. A distance of 0 is a perfect match. Below is "
         "the return in the step after the closest patterns: its mean and standard deviation (“spread”), weighted by "
         "distance, and a histogram of the falls and rises. A spread far above the mean makes a weak signal."),
        ("Parts of the signal", "Each bar is what one agent adds to the signal: its vote times its weight. The trade "
         "memory scales the weights by how the agents did in similar situations; its effect on the signal, in "
         "brackets, is already in the bars. The news line has the sentiment, from -1 to +1, and the latest headline."),
        ("Risk", "Each gauge shows how much of a limit was used before the step's orders; › marks the nearest limit. "
         "“Planned value at risk” is that of the targets, which are scaled down to its limit. “Value at risk” is that "
         "of the positions held; orders that would exceed its limit are vetoed. Both, and today's loss, are shares of "
         "equity. Losses should exceed the value at risk in 2.5 % of steps, or 25 of 1,000; many more mean that it "
         "understates the risk."),
    ),
}  # fmt: skip
"""The help for each panel, by screen."""
EVERYWHERE: Final[Rows] = (
    ("first line", "The tab bar names the screens; press a number or click. On the right are the zone of all times "
     "(UTC), who is in control, and whether the swarm is trading. “fitting” means that the next step waits for a fit "
     "of your strategy. “no model” means that positions are held, because a fit is late or has failed; stops still "
     "act."),
    ("market", "The first line, or in a narrower window the second last, shows as much as fits of the market, its "
     "time (the timestamp of the step's bar, in UTC), the step, the pass through the recorded prices, and the "
     "session. A live market also shows the age of the last price and “budget”, the "
     "share of a step's duration that the last cycle took. An order expires once its prices are a whole step old. "
     "That age includes time spent waiting for prices and for the gateway, so orders can expire even with a small "
     "budget. “clock” appears if the leader's machine is ahead of (+) or behind (-) the exchange's clock. With long "
     "bars, “next bar” is the time until the next cycle, and between bars the first screen names the last cycle and "
     "the positions."),
    ("red and yellow lines", "These lines are alerts that need your attention, most severe first; they are shown "
     "above dialogs too. An alert disappears when its cause ends, except for misbehaviour proven by a node's "
     "signatures, which stays. The setting on_alert (S) sends alerts to a command or a URL."),
    ("Runs with", "This line lists the settings that affect every figure on the screen, and whatever is injected. "
     "“Simulated order books” is called “modelled liquidity” in results: the recorded prices have no order books."),
    ("outside venue", "If orders go to an outside venue, or the swarm runs on other hosts, everything that changes "
     "the swarm asks first. Only ctrl+y confirms, also for R and F, so that stray text cannot. K K halts as usual."),
    ("seek bar", "In a replay, the line above the keys shows the speed, position and length. A letter marks the key "
     "that changed a toggle, * several changes, and × an injected fault or an error. Click to go there."),
    ("last line", "The most useful keys, or for a few seconds the response to the last key."),
)  # fmt: skip

DETAILS: Final[Rows] = (
    ("a span", "A span's page shows what the span measures and its time in recent cycles, with p50, p99 and share of "
     "the cycle for each recent toggle setting. Below are the toggles that speed it up, each with its measured "
     "effect. Their keys work on this page."),
    ("an order", ("An order's page shows its history, with the time of each step: which node proposed it and why, how "
    "the first nodes to respond judged it, its log entry, its way through the gateway and the venue, and its fills. "
    "If the order ended early, the page shows where and why.")),
    ("a node", "A node's page shows its activity, memory and CPU use, log position, links and latest events."),
    ("an instrument", "An instrument or a position has no page. Enter selects it for the price chart and the order "
     "book of the orders screen."),
    ("an event", "The full text."),
)  # fmt: skip
"""The help for the details pages that Enter opens, by kind of row."""


GLOSSARY: Final[Rows] = (
    ("0-RTT", "resuming a connection with data in the first packet, without waiting for a handshake"),
    ("basis point", "one hundredth of a per cent"),
    ("batch", "several proposals in one message and one round"),
    ("budget", "on a live market, the share of a step's duration that a cycle took"),
    ("Byzantine", "consensus that stays safe even if some nodes lie; 4 nodes tolerate one faulty node, 7 tolerate two"),
    ("certificate", "the signatures that prove the nodes agreed; the gateway sends no order without one"),
    ("checkpoint", "a state certified by the nodes, so that earlier log entries can be deleted"),
    ("commit index", "the index of the last log entry that the nodes agreed on"),
    ("critical path", "the chain of work and waiting that determined how long a cycle took"),
    ("cycle", "one pass from a market step to its orders"),
    ("decision", "a proposal after the vote: accepted, vetoed or denied"),
    ("denied", "not sent, because the order failed a check by the swarm's rules or by the gateway"),
    ("drawdown", "how far equity fell from an earlier high"),
    ("drift", "a slowdown of the cycles although the toggles and the leader are unchanged"),
    ("DTW", "dynamic time warping: the similarity of two price curves, allowing either to be stretched in time"),
    ("epoch", "a period with the same voting nodes and the same protocol"),
    ("equity", "cash plus all positions at their last prices"),
    ("equivocate", "to sign two statements that contradict each other"),
    ("expired", "too late: the order's prices grew old, or its time ran out before it was filled"),
    ("failover", "a standby gateway replaces the active one"),
    ("gateway", "the only process that holds the venue's keys and sends orders; a standby can replace it"),
    ("inclusive time", "a span's time including its nested spans"),
    ("interval", "the 95 % confidence interval: the range that contains the true value 95 times out of 100"),
    ("lag", "the number of log entries by which a node is behind the leader"),
    ("lap", "one pass through a recording, which then starts again"),
    ("leader", "the node that runs the trading cycle; if it fails, another node replaces it"),
    ("lot, tick", "the smallest increment of a quantity, and of a price"),
    ("mark", "the last price, used to value a position"),
    ("microprice", "the mid price weighted by size: closer to the side of the book with less quantity"),
    ("not sent", "an order that was vetoed or denied, or that expired before it left the gateway"),
    ("opinion", "a node's signed judgement of a proposal, which may be a veto"),
    ("order flow", "net quantity added to the best bid or removed from the best ask; above 0 means buying pressure"),
    ("own time", "a span's time excluding its nested spans; all own times add up to the cycle"),
    ("p50, p95, p99", "percentiles: 50 % (the median), 95 % and 99 % of cycles are faster than these times"),
    ("phase", "one step of voting within a round; Byzantine consensus has two, and Raft has one"),
    ("proposal", "buy, sell or hold, with size and price; the leader makes one for each instrument"),
    ("Raft", "a consensus protocol that assumes honest nodes and needs fewer messages"),
    ("realised", "profit on closed positions, after fees; unrealised profit is on open positions"),
    ("rejected", "sent to the venue, which did not accept the order"),
    ("replicate", "one run of every setting in an experiment; more replicates narrow the interval"),
    ("Retry", "QUIC's request that a client prove its address; normal when many clients connect at once"),
    ("round", "the nodes' agreement on one log entry, or on several that they commit together"),
    ("round trip", "the time from sending a request to receiving its response"),
    ("shed", "a message is shed (dropped) if its receiver is down or too slow; consensus resends what it needs"),
    ("span", "a timed part of the cycle"),
    ("takeover", "a new session inherits the positions of an earlier one"),
    ("term, view", "one leader's period in office: a term in Raft, a view in Byzantine consensus"),
    ("toggle", "an optimisation that can be switched while the swarm trades"),
    ("untimed", "the part of a cycle that no span covers; always shown"),
    ("value at risk", "the loss that is exceeded in 2.5 % of steps"),
    ("venue", "where orders are matched: the embedded exchange or an external one"),
    ("veto", "a node's signed objection to a proposal, with the reason"),
)
