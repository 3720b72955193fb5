"""The stylesheet of every HTML page. All rules are scoped to `.tradetui`, so that a notebook can embed a page."""

from typing import Final

_THEME: Final = """
div.tradetui {
  --paper: #ffffff; --panel: #f4f6f9; --line: #dde2e9; --ink: #171c23; --muted: #5a6573;
  --accent: #2b6fd6; --good: #14834a; --bad: #cc3340; --warn: #b36100;
  --analysis: #34b5a0; --consensus: #5b9ce0; --orders: #eeb043; --other: #98a2b0;
  font: 15px/1.5 system-ui, -apple-system, "Segoe UI", Roboto, sans-serif; font-variant-numeric: tabular-nums;
  color: var(--ink); background: var(--paper); overflow-wrap: break-word; print-color-adjust: exact;
  box-sizing: border-box; padding: 2.2rem max(1rem, 50% - 29rem) 3rem; }
@media screen and (prefers-color-scheme: dark) { div.tradetui {
  --paper: #11151b; --panel: #1a2029; --line: #2d3643; --ink: #e7ebf0; --muted: #9aa6b5;
  --accent: #6aa6ff; --good: #47cf8a; --bad: #ff7580; --warn: #f0b04a;
  --analysis: #4fc3ae; --consensus: #5b9ce0; --orders: #e5b04c; --other: #7d8ca1;
  color-scheme: dark; } }
"""

_TEXT: Final = """
.tradetui h1 { font-size: .8rem; letter-spacing: .08em; text-transform: uppercase; color: var(--accent); margin: 0; }
.tradetui h2 { font-size: 1.05rem; margin: 2rem 0 .5rem; padding-top: 1rem; border-top: 1px solid var(--line); }
.tradetui p { margin: .5rem 0; }
.tradetui ul { margin: .5rem 0; padding-left: 1.2rem; }
.tradetui a { color: var(--accent); }
.tradetui code { font: .88em ui-monospace, monospace; color: inherit; background: var(--panel); padding: .1em .3em;
  border-radius: 4px; }
.tradetui .note { color: var(--muted); font-size: .82rem; margin: .3rem 0; }
.tradetui .headline { font-size: 1.1rem; font-weight: 600; }
.tradetui header + section > .headline:first-child { font-size: clamp(1.35rem, 4.6vw, 2rem); line-height: 1.2;
  font-weight: 700; letter-spacing: -.015em; margin: 1.2rem 0 .6rem; }
.tradetui dl { display: flex; flex-wrap: wrap; gap: .6rem; margin: 1.1rem 0; }
.tradetui dl > div { flex: 1 1 9rem; min-width: fit-content; box-sizing: border-box; background: var(--panel);
  border-radius: 10px; padding: .7rem .9rem; }
.tradetui dt { color: var(--muted); font-size: .8rem; font-weight: 400; float: none; width: auto; }
.tradetui dd { font-size: clamp(.95rem, 2.2vw, 1.25rem); line-height: 1.3; font-weight: 650; margin: 0;
  float: none; width: auto; }
.tradetui section + details { margin-top: 2.4rem; border-top: 1px solid var(--line); }
.tradetui details { border-bottom: 1px solid var(--line); }
.tradetui details .headline { font-size: 1rem; margin-top: 1.3rem; }
.tradetui details[open] { padding-bottom: 1rem; }
.tradetui summary { cursor: pointer; padding: .6rem 0; font-weight: 600; }
.tradetui summary::marker { color: var(--muted); }
.tradetui summary:hover { color: var(--accent); }
"""

_TABLES: Final = """
.tradetui .wide { overflow-x: auto; margin-top: .8rem; }
.tradetui table { border-collapse: collapse; font-size: .78rem; color: inherit; margin: 0; }
.tradetui section table { width: 100%; }
.tradetui table tr { background: none; }
.tradetui th, .tradetui td { padding: .28rem .45rem; text-align: right; border-bottom: 1px solid var(--line); }
.tradetui th { color: var(--muted); font-weight: 600; vertical-align: bottom; }
.tradetui td { vertical-align: top; white-space: nowrap; }
.tradetui tr > :first-child { padding-left: 0; }
.tradetui table .text { text-align: left; }
.tradetui td.wrapped { text-align: left; white-space: normal; min-width: 6.5rem; }
"""

_PICTURES: Final = """
.tradetui figure { margin: 1rem 0; }
.tradetui figure > svg { display: block; max-width: 100%; overflow: visible; font-size: 12px; fill: currentColor; }
.tradetui svg .muted { color: var(--muted); } .tradetui svg .grid { color: var(--line); }
.tradetui svg .accent { color: var(--accent); } .tradetui svg .warn { color: var(--warn); }
.tradetui svg .good { color: var(--good); } .tradetui svg .bad { color: var(--bad); }
.tradetui svg .analysis { color: var(--analysis); } .tradetui svg .consensus { color: var(--consensus); }
.tradetui svg .orders { color: var(--orders); } .tradetui svg .other { color: var(--other); }
.tradetui svg .halo { stroke: var(--paper); stroke-width: 4px; paint-order: stroke; }
.tradetui svg [class] { fill: currentColor; }
.tradetui svg .stroke { fill: none; stroke: currentColor; vector-effect: non-scaling-stroke; stroke-linejoin: round; }
"""

_ROWS: Final = """
.tradetui .rows { display: grid; grid-template-columns: minmax(6rem, max-content) minmax(35%, 1fr) max-content;
  column-gap: 1.1rem; }
.tradetui .rows > div { display: grid; grid-template-columns: subgrid; grid-column: 1 / -1; align-items: center; }
.tradetui .rows > div > svg { display: block; grid-column: 2; font-size: 12px; border-radius: 3px; }
.tradetui .rows .label { max-width: 17rem; overflow-wrap: anywhere; line-height: 1.35; }
.tradetui .rows .value { max-width: 15rem; text-align: right; font-weight: 600; line-height: 1.35; }
.tradetui small { color: var(--muted); font-size: .8rem; font-weight: 400; }
.tradetui .rows small { display: block; line-height: 1.3; }
.tradetui kbd { font: 600 .85em ui-monospace, monospace; color: var(--accent); background: var(--panel);
  border: 1px solid var(--line); border-radius: 5px; padding: .05em .4em; }
.tradetui .rows.thick { row-gap: .55rem; margin-top: 1.5rem; }
.tradetui .thick .label { font-weight: 600; max-width: 11rem; }
.tradetui .thick .value { font-size: 1.25rem; }
.tradetui .rows.thick > div > svg { border-radius: 6px; }
.tradetui .rows.thin { row-gap: .35rem; }
.tradetui .thin .value small { display: inline-block; min-width: 3.6rem; }
.tradetui .gains .line > span { padding: .35rem 0; }
.tradetui .rows.gains .line > svg { height: 0; min-height: 100%; border-radius: 0; }
.tradetui .legend { display: flex; flex-wrap: wrap; gap: .1rem 1.4rem; margin: .8rem 0 .3rem; font-size: .9rem; }
.tradetui .legend svg { display: inline; }
.tradetui svg .track { color: var(--panel); } .tradetui svg .extra { color: #b48ae0; }
.tradetui .flame { position: relative; margin-bottom: .5rem; font-size: 12px; line-height: 23px; }
.tradetui .flame span { position: absolute; height: 23px; box-sizing: border-box; border-right: 1px solid var(--paper);
  text-indent: 4px; white-space: nowrap; overflow: hidden; text-overflow: ellipsis; }
.tradetui .flame .work { background: var(--stage); color: #0d1620; }
.tradetui .flame .wait { background: color-mix(in srgb, var(--stage) 30%, var(--paper)); }
.tradetui header + section > ul { font-size: 1.1rem; }
.tradetui svg .inscription { color: #0d1620; font-size: 14px; font-weight: 600; }
@media screen and (max-width: 620px) {
  .tradetui dl > div { padding: .5rem .6rem; }
  .tradetui .rows { grid-template-columns: minmax(0, 1fr) auto; column-gap: .6rem; }
  .tradetui .rows > div { align-items: baseline; row-gap: .15rem; }
  .tradetui .rows > div > svg { grid-column: 1 / -1; grid-row: 2; }
  .tradetui .rows .value { max-width: 12rem; }
  .tradetui .thick .label { max-width: none; }
  .tradetui .thick small { display: inline; }
  .tradetui .thin > div > svg { height: 7px; }
  .tradetui .gains .line > span { padding: .6rem 0 0; font-size: .92rem; }
  .tradetui .rows.gains .line > svg { height: 26px; min-height: 0; } }
"""

_PRINT: Final = """
@media print {
  div.tradetui { padding: 0; }
  .tradetui details:not([open]) { display: none; }
  .tradetui h2, .tradetui summary { break-after: avoid; }
  .tradetui figure, .tradetui tr { break-inside: avoid; }
  .tradetui .wide { overflow: visible; } }
"""

STYLE: Final = _THEME + _TEXT + _TABLES + _PICTURES + _ROWS + _PRINT
PAGE_STYLE: Final = """
:root { color-scheme: light dark; }
body { margin: 0; }
body > div.tradetui { min-height: 100vh; }
@page { size: A4; margin: 14mm; }
@media print { :root { color-scheme: light; } body > div.tradetui { min-height: 0; zoom: .62; } }
"""
"""The rules that only a file of its own may set."""
