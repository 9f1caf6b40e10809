// Give each cell of a wide table the title of its column, which manual.css shows on a phone.
for (const table of document.querySelectorAll("article table")) {
  const titles = [...table.tHead.rows[0].cells].map((cell) => cell.textContent);
  if (titles.length < 3) continue;
  table.dataset.wide = "";
  for (const cell of table.querySelectorAll("td")) cell.dataset.title = titles[cell.cellIndex];
}

// A browser breaks a line after any hyphen, also within a flag. Only a word too long for a column may break.
for (const code of document.querySelectorAll("article td code")) {
  const words = code.textContent.split(/( )/).map((text) => {
    if (text === " " || text.length > 32) return text;
    return Object.assign(document.createElement("span"), { className: "word", textContent: text });
  });
  code.replaceChildren(...words);
}
