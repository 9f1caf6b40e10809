// Give each cell of a wide table the title of its column, which manual.css shows on a phone.
for (const table of document.querySelectorAll("article table")) {
  const titles = [...table.tHead.rows[0].cells].map((cell) => cell.textContent);
  if (titles.length < 3) continue;
  table.dataset.wide = "";
  for (const cell of table.querySelectorAll("td")) cell.dataset.title = titles[cell.cellIndex];
}
