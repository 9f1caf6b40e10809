"""The HTML report's stylesheet, for light mode, dark mode and print."""

STYLE = """
:root {
  color-scheme: light dark;
  --paper: #fbfbfa; --card: #ffffff; --ink: #1f2328; --quiet: #667079; --line: #e4e6e8; --stripe: #f4f5f6;
  --good: #18794e; --bad: #c62a2f; --bad-soft: #c62a2f14;
  --deleting: #f0a03c; --absent: #b9c0c7; --starting: #4c8bf5; --ready: #54b583; --down: #e5484d;
}
@media (prefers-color-scheme: dark) {
  :root {
    --paper: #111315; --card: #191c1f; --ink: #e8eaed; --quiet: #98a1aa; --line: #2b3035; --stripe: #1f2327;
    --good: #5bd197; --bad: #ff8286; --bad-soft: #ff828618;
    --deleting: #e09a3e; --absent: #59626b; --starting: #5b93f0; --ready: #3f9a6c; --down: #e5595e;
  }
}
* { box-sizing: border-box; }
body {
  margin: 0 auto; max-width: 1120px; padding: 40px 28px 56px; background: var(--paper); color: var(--ink);
  font: 15px/1.55 system-ui, -apple-system, "Segoe UI", Roboto, "Helvetica Neue", "DejaVu Sans", sans-serif;
}
h1 { margin: 0; font-size: 26px; line-height: 1.25; letter-spacing: -.01em; }
h2 { margin: 40px 0 12px; font-size: 16px; }
p { margin: 0; max-width: 80ch; overflow-wrap: anywhere; }
code, pre { font: 12.5px/1.6 ui-monospace, SFMono-Regular, Menlo, Consolas, "DejaVu Sans Mono", monospace; }
pre { margin: 12px 0 0; padding: 12px 14px; overflow-x: auto; background: var(--stripe); border-radius: 8px; }
.quiet { color: var(--quiet); }
.outcome { margin: 18px 0 10px; font-weight: 600; color: var(--good); }
.outcome.bad { color: var(--bad); }
.facts { display: flex; flex-wrap: wrap; gap: 14px 44px; margin: 24px 0 0; }
.facts dt { color: var(--quiet); font-size: 13px; }
.facts dd { margin: 0; font-size: 19px; font-weight: 600; font-variant-numeric: tabular-nums; }
figure { margin: 0; padding: 16px 18px; overflow-x: auto; background: var(--card); border: 1px solid var(--line);
  border-radius: 12px; }
figcaption { display: flex; flex-wrap: wrap; gap: 4px 20px; margin-top: 10px; color: var(--quiet); font-size: 13px; }
figcaption i { display: inline-block; width: 18px; height: 10px; margin-right: 6px; border-radius: 3px; }
svg { display: block; min-width: 760px; width: 100%; height: auto; font: 12.5px system-ui, "DejaVu Sans", sans-serif; }
svg text { fill: var(--ink); }
svg .quiet { fill: var(--quiet); }
svg .end { text-anchor: end; }
svg .middle { text-anchor: middle; }
svg .tick { paint-order: stroke; stroke: var(--card); stroke-width: 5px; }
svg .grid { stroke: var(--line); }
svg .step { fill: var(--stripe); stroke: var(--line); }
svg path.note { stroke: var(--quiet); stroke-dasharray: 2 4; }
svg path.grave { stroke: var(--bad); stroke-width: 1.5; }
svg .pin { fill: var(--quiet); }
svg .pin.grave { fill: var(--bad); }
svg .number { fill: var(--card); font-size: 10.5px; font-weight: 700; }
.deleting { fill: var(--deleting); background: var(--deleting); }
.starting { fill: var(--starting); background: var(--starting); }
.ready { fill: var(--ready); background: var(--ready); }
.down { fill: var(--down); background: var(--down); }
.unseen { fill: var(--absent); background: var(--absent); }
.absent { fill: transparent; stroke: var(--absent); stroke-dasharray: 3 3; }
i.absent { border: 1px dashed var(--absent); }
.scroll { overflow-x: auto; }
@media screen { td:nth-child(-n+2) { white-space: nowrap; } }
table { width: 100%; border-collapse: collapse; font-variant-numeric: tabular-nums; font-size: 14px; }
th { color: var(--quiet); font-weight: 500; font-size: 13px; }
th, td { padding: 7px 16px 7px 0; text-align: left; vertical-align: top; border-bottom: 1px solid var(--line); }
ol { margin: 0; padding: 0; list-style: none; }
li { display: grid; grid-template-columns: 26px 52px 1fr; padding: 5px 0; overflow-wrap: anywhere; }
li b { width: 18px; height: 18px; margin-top: 3px; border-radius: 9px; background: var(--quiet); color: var(--card);
  font-size: 10.5px; line-height: 18px; text-align: center; }
li.bad { color: var(--bad); }
li.bad b { background: var(--bad); }
summary { margin-top: 40px; font-weight: 600; cursor: pointer; }
@page { margin: 14mm; }
@media print {
  :root {
    color-scheme: light;
    --paper: #fff; --card: #fff; --ink: #111; --quiet: #555e66; --line: #d5d8db; --stripe: #f2f3f4;
    --good: #18794e; --bad: #b3262b;
    --deleting: #f0a03c; --absent: #8b949c; --starting: #4c8bf5; --ready: #54b583; --down: #e5484d;
  }
  * { print-color-adjust: exact; -webkit-print-color-adjust: exact; }
  body { max-width: none; padding: 0; font-size: 10.5pt; }
  figure, .scroll { overflow: visible; }
  figure { padding: 8px 0; border: 0; }
  svg { min-width: 0; }
  h2 { break-after: avoid; }
  li, tr { break-inside: avoid; }
  pre { white-space: pre-wrap; overflow-wrap: anywhere; }
  details { display: none; }
}
"""
