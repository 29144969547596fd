// Builds and updates elements. Data only ever becomes text or an attribute's value, never markup.

/** An element like "td.number", with optional attributes and then children. Null and false are left out. */
export function el(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag);
  if (classes.length) element.className = classes.join(" ");
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  for (const child of children.flat(Infinity)) if (child !== null && child !== false) element.append(child);
  return element;
}

/** Replaces the content of the element with this id. Unchanged nodes stay, and with them focus and selection. */
export function show(id, ...children) {
  updateChildren(document.getElementById(id), el("div", children));
}

function updateChildren(parent, model) {
  const [olds, news] = [[...parent.childNodes], [...model.childNodes]];
  for (const [at, fresh] of news.entries()) {
    const old = olds[at];
    if (!old) parent.append(fresh);
    else if (old.isEqualNode(fresh)) continue;
    else if (old.cloneNode().isEqualNode(fresh.cloneNode())) updateChildren(old, fresh);
    else old.replaceWith(fresh);
  }
  for (const old of olds.slice(news.length)) old.remove();
}

/** Each column is a heading, a function from item to content, and optionally classes like ".number". */
export function table(items, columns) {
  const headings = columns.map(([heading, , classes = ""]) => el(`th${classes}`, heading));
  const cells = (item) => columns.map(([, content, classes = ""]) => el(`td${classes}`, content(item) ?? "–"));
  const rows = items.map((item) => el("tr", cells(item)));
  return rows.length > 0 && el("div.card.scroll", el("table", el("thead", el("tr", headings)), el("tbody", rows)));
}
