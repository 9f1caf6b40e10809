"""The HTML report's stylesheet, for light mode, dark mode and print."""

_COLOURS = """
:root {
  color-scheme: light dark;
  --paper: #fbfbfa; --card: #ffffff; --ink: #1f2328; --quiet: #667079; --line: #e4e6e8; --stripe: #f4f5f6;
  --good: #18794e; --bad: #c62a2f;
  --deleting: #f0a03c; --absent: #b9c0c7; --starting: #4c8bf5; --ready: #54b583; --down: #e5484d; --waiting: #9a7fd1;
}
@media (prefers-color-scheme: dark) {
  :root {
    --paper: #111315; --card: #191c1f; --ink: #e8eaed; --quiet: #98a1aa; --line: #2b3035; --stripe: #1f2327;
    --good: #5bd197; --bad: #ff8286;
    --deleting: #e09a3e; --absent: #59626b; --starting: #5b93f0; --ready: #3f9a6c; --down: #e5595e; --waiting: #a48be0;
  }
}
"""

_TEXT_AND_HEADER = """\
* { box-sizing: border-box; }
body {
  margin: 0 auto; max-width: 1120px; padding: 40px 28px 56px; background: var(--paper); color: var(--ink);
  font: 15px/1.55 system-ui, -apple-system, "Segoe UI", Roboto, "Helvetica Neue", "DejaVu Sans", sans-serif;
}
h1 { margin: 0; font-size: 26px; line-height: 1.25; letter-spacing: -.01em; overflow-wrap: anywhere; }
h2 { margin: 32px 0 12px; font-size: 16px; }
p { margin: 0; overflow-wrap: anywhere; }
code, pre { font: 12.5px/1.6 ui-monospace, SFMono-Regular, Menlo, Consolas, "DejaVu Sans Mono", monospace; }
pre { margin: 12px 0 0; padding: 10px 14px; background: var(--stripe); border-radius: 8px; white-space: pre-wrap;
  overflow-wrap: anywhere; }
.quiet { color: var(--quiet); }
.outcome { margin: 18px 0 10px; font-weight: 600; color: var(--good); }
.outcome.bad { color: var(--bad); }
.facts { display: flex; flex-wrap: wrap; gap: 14px 44px; margin: 24px 0 0; }
.facts dt { color: var(--quiet); font-size: 13px; }
.facts dd { margin: 0; font-size: 19px; font-weight: 600; font-variant-numeric: tabular-nums; }
"""

# A lane is a label, a track and a duration. In a track, `i` is a bar, `hr` a grid line and `time` an axis label.
_TIMELINE = """\
figure { margin: 0; padding: 16px 18px; background: var(--card); border: 1px solid var(--line);
  border-radius: 12px; }
figcaption { display: flex; flex-wrap: wrap; gap: 4px 20px; margin-top: 10px; color: var(--quiet); font-size: 13px; }
figcaption i { display: inline-block; width: 18px; height: 10px; margin-right: 6px; border-radius: 3px; }
.lane { display: grid; grid-template-columns: 250px minmax(0, 1fr) 64px; column-gap: 16px; align-items: center;
  font-size: 13px; }
.lane > span { overflow-wrap: anywhere; }
.lane > span:last-child { text-align: right; color: var(--quiet); font-variant-numeric: tabular-nums; }
.lane b { color: var(--bad); }
.group { margin-top: 6px; color: var(--quiet); font-size: 13px; }
.track { position: relative; height: 24px; }
.track > * { position: absolute; }
.track i { top: 6px; height: 12px; min-width: 1px; }
.track i.ready { top: 11px; height: 3px; min-width: 0; }
.track i.waiting { min-width: 2px; }
.track i.down { min-width: 8px; }
.track hr { top: 0; height: 100%; margin: 0; border: 0; border-left: 1px solid var(--line); }
.track time { top: 3px; transform: translateX(-50%); color: var(--quiet); font-size: 12px; white-space: nowrap; }
.deleting { background: var(--deleting); }
.starting { background: var(--starting); }
.ready { background: var(--ready); }
.down { background: var(--down); }
.unseen { background: var(--absent); }
.absent { border: 1px dashed var(--quiet); }
.waiting { background: var(--waiting); }
"""

_TABLES_AND_LISTS = """\
table { width: 100%; border-collapse: collapse; font-variant-numeric: tabular-nums; font-size: 14px; }
th { color: var(--quiet); font-weight: 500; font-size: 13px; }
th, td { padding: 7px 16px 7px 0; text-align: left; vertical-align: top; border-bottom: 1px solid var(--line); }
ul { margin: 0; padding: 0; list-style: none; }
li { display: grid; grid-template-columns: 64px minmax(0, 1fr); padding: 4px 0; overflow-wrap: anywhere; }
.advice { margin-top: 12px; }
pre span { display: inline-block; }
.advice + pre { margin-top: 4px; }
summary { margin: 24px 0 8px; font-weight: 600; cursor: pointer; }
"""

# Each track moves below its label, and each table row becomes a block of headings and values.
_NARROW_SCREEN = """\
@media screen and (max-width: 720px) {
  body { padding: 20px 16px 40px; }
  h1 { font-size: 22px; }
  .facts { gap: 10px 28px; }
  figure { padding: 12px 20px; }
  .lane { grid-template-columns: minmax(0, 1fr) auto; }
  .track { grid-area: 2 / 1 / 3 / 3; }
  thead, td:empty { display: none; }
  tr { display: block; padding: 8px 0; border-bottom: 1px solid var(--line); }
  td { display: grid; grid-template-columns: 140px minmax(0, 1fr); padding: 0; border: 0; overflow-wrap: anywhere; }
  td::before { content: attr(data-heading); color: var(--quiet); font-weight: 400; }
  td:first-child { font-weight: 600; }
}
"""

_PRINT = """\
@page { margin: 14mm; }
@media print {
  :root {
    color-scheme: light;
    --paper: #fff; --card: #fff; --ink: #111; --quiet: #555e66; --line: #d5d8db; --stripe: #f2f3f4;
    --good: #18794e; --bad: #b3262b;
    --deleting: #f0a03c; --absent: #8b949c; --starting: #4c8bf5; --ready: #54b583; --down: #e5484d; --waiting: #9a7fd1;
  }
  * { print-color-adjust: exact; -webkit-print-color-adjust: exact; }
  body { max-width: none; padding: 0; font-size: 10.5pt; }
  figure { padding: 8px 0; border: 0; }
  h2 { break-after: avoid; }
  li, tr { break-inside: avoid; }
  details:not([open]) { display: none; }
}
"""

STYLE = _COLOURS + _TEXT_AND_HEADER + _TIMELINE + _TABLES_AND_LISTS + _NARROW_SCREEN + _PRINT
