// Building elements, and updating a document to match them.

const HANDLERS = ["onclick", "oninput", "onchange", "onsubmit", "onkeydown"];

/**
 * Return an element. Children may be nested in arrays; null, undefined and booleans are left out.
 * An element with a `key` attribute is never reused for one with another key.
 */
export function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (HANDLERS.includes(name)) element[name] = value;
    // The content security policy forbids the style attribute, but not the style object.
    else if (name === "style") Object.assign(element.style, value);
    else if (name.startsWith("aria-") && value != null) element.setAttribute(name, value);
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value != null) element.setAttribute(name, value);
  }
  element.append(...nodes(children));
  return element;
}

/** Make the children of `parent` equal to `children`, and keep the nodes that can stay. */
export function render(parent, children) {
  const wanted = nodes(children);
  const present = Map.groupBy(parent.childNodes, identity);
  const kept = wanted.map((node) => present.get(identity(node))?.shift());
  for (const unused of present.values()) unused.forEach((node) => node.remove());
  let next = parent.firstChild;
  wanted.forEach((fresh, index) => {
    const node = kept[index] ?? fresh;
    if (node !== fresh) update(node, fresh);
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  });
}

function nodes(children) {
  return [children]
    .flat(Infinity)
    .filter((child) => child != null && typeof child !== "boolean")
    .map((child) => (child instanceof Node ? child : document.createTextNode(String(child))));
}

function identity(node) {
  return `${node.nodeName} ${node.id ?? ""} ${node.getAttribute?.("key") ?? ""}`;
}

function update(node, fresh) {
  if (!(node instanceof Element)) {
    if (node.data !== fresh.data) node.data = fresh.data;
    return;
  }
  for (const name of new Set([...node.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    // Whether a <details> is open is the user's choice.
    if (name === "open" || value === node.getAttribute(name)) continue;
    if (name === "style") node.style.cssText = fresh.style.cssText;
    else if (value === null) node.removeAttribute(name);
    else node.setAttribute(name, value);
  }
  for (const name of HANDLERS) node[name] = fresh[name];
  render(node, [...fresh.childNodes]);
}
