// Fills the page with the parts that the server renders. It parses no data, so no number is rounded.
//
//   data-load="URL"     gets this part; with data-every="SECONDS" again and again
//   data-results="URL"  gets rows, and then those of each data-next in the answer
//   form[data-into]     puts its answer into the element with this id

const LIVE_ROWS_MAX = 300;
// If an update takes this long, the old content must not look current.
const LATE_MS = 1500;
const FOCUSABLE = "a[href], button, input, select, summary, [tabindex]";
const copy = (id) => document.getElementById(id).content.cloneNode(true);
const sleep = (seconds) => new Promise((resolve) => setTimeout(resolve, seconds * 1000));

function takeToken() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token) {
    localStorage.setItem("token", token);
    history.replaceState(null, "", location.pathname + location.search);
  }
  return token;
}

async function fetchPart(url) {
  try {
    const answer = await fetch(url, { headers: { Authorization: `Bearer ${localStorage.getItem("token")}` } });
    if (answer.status === 401) return copy("no-token");
    const part = document.createElement("template");
    part.innerHTML = await answer.text();
    return part.content;
  } catch {
    return copy("no-answer");
  }
}

const isSelected = (element) => !getSelection().isCollapsed && getSelection().containsNode(element, true);

// Waits while a change would disturb the user. A selection outlasts the user's attention, so the page then says so.
async function until(element, isBusy = () => false) {
  while (element.classList.toggle("paused", isSelected(element)) || document.hidden || isBusy()) await sleep(0.25);
}

// Replaces the content of an element, and keeps its focus, its open parts and its sideways scrolling.
function replace(element, part) {
  const focused = [...element.querySelectorAll(FOCUSABLE)].indexOf(document.activeElement);
  const scrolled = [...element.querySelectorAll(".scroll")].map((one) => one.scrollLeft);
  const opened = [...element.querySelectorAll("details")].map((one) => one.open);
  element.replaceChildren(part);
  element.querySelectorAll("details").forEach((one, index) => (one.open = opened[index] ?? one.open));
  element.querySelectorAll(".scroll").forEach((one, index) => (one.scrollLeft = scrolled[index] ?? 0));
  element.querySelectorAll(FOCUSABLE)[focused]?.focus({ preventScroll: true });
}

async function load(element, url) {
  if (!element.firstElementChild) element.replaceChildren(copy("loading"));
  let shown = null;
  for (;;) {
    const late = setTimeout(() => shown && element.classList.add("late"), LATE_MS);
    const part = await fetchPart(url);
    clearTimeout(late);
    element.classList.remove("late");
    // An equal part stays, so that a screen reader does not announce it again.
    if (!shown?.isEqualNode(part)) {
      if (shown && isSelected(element)) {
        await until(element);
        continue;
      }
      shown = part.cloneNode(true);
      replace(element, part);
      element.querySelectorAll("[data-load]").forEach((inner) => load(inner, inner.dataset.load));
      element.querySelectorAll("[data-results]").forEach(follow);
    }
    if (!element.dataset.every) return;
    await sleep(Number(element.dataset.every));
    while (document.hidden) await sleep(0.25);
  }
}

async function follow(element) {
  const [rows, status] = [element.querySelector("ol"), element.querySelector("[role=status]")];
  const isLive = "live" in element.dataset;
  const isHeld = () => rows.matches(":hover, :focus-within") || element.querySelector("[name=pause]").checked;
  let url = element.dataset.results;
  for (;;) {
    const part = await fetchPart(url);
    const found = part.querySelector("ol");
    if (isLive && rows.firstElementChild) await until(rows, isHeld);
    rows[isLive ? "prepend" : "append"](...(found?.children ?? []));
    found?.remove();
    while (isLive && rows.children.length > LIVE_ROWS_MAX) rows.lastElementChild.remove();
    const next = part.querySelector("[data-next]");
    replace(status, part);
    // A live view outlasts an election.
    if (!next && !isLive) return;
    url = next?.dataset.next ?? url;
    if (isLive) await sleep(1);
    else if (next.matches("button")) await new Promise((resolve) => next.addEventListener("click", resolve));
  }
}

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (!form.dataset.into) return;
  event.preventDefault();
  const target = document.getElementById(form.dataset.into);
  target.replaceChildren();
  load(target, `${form.getAttribute("action")}?${new URLSearchParams(new FormData(form))}`);
});

document.querySelector("#paused button").addEventListener("click", () => getSelection().removeAllRanges());

document.addEventListener("click", async (event) => {
  const button = event.target.closest("[data-copy]");
  if (!button) return;
  await navigator.clipboard.writeText(new URL(button.dataset.copy, location).href);
  button.textContent = "Copied";
});

// The address of a restarted console differs only in its fragment.
addEventListener("hashchange", () => takeToken() && location.reload());
takeToken();
const section = `/${location.pathname.split("/")[1]}`;
document.querySelector(`nav a[href="${CSS.escape(section)}"]`)?.setAttribute("aria-current", "page");
const query = new URLSearchParams(location.search);
// A reload computes a past state again.
if (section === "/state" && performance.getEntriesByType("navigation")[0]?.type === "reload") query.set("again", "1");
await load(document.getElementById("page"), `${location.pathname.replace(/^\/+/, "/")}?${query}`);
document.title = [document.querySelector("h1")?.textContent, "Sequencer"].filter(Boolean).join(" · ");
