// Web page of the exchange: shows the messages of the gateways, at most once per frame, and handles input.

import { Connection } from "/connection.js";

const ROWS = 10, TRADES = 20, ENDED_KEPT = 20;
const $ = (id) => document.getElementById(id);
const UNFINISHED = new Set(["waiting", "sent", "open"]);
const state = {
  rows: [], // The own orders, oldest first; also those that are not placed.
  orders: new Map(), // The rows of the placed orders, by number.
  commands: new Map(), // The commands of this page that have no outcome yet, by clOrdId.
  instrument: null, book: null, trades: [], balance: null, isDirty: false,
};

// Messages from gateways.

const handlers = {
  state({ word, url, roleEpoch }) {
    const host = new URL(url).host;
    $("connection").dataset.state = word;
    $("connection").textContent = { active: "Connected", standby: "On standby", offline: "Connecting" }[word];
    $("gateway").textContent = {
      active: `Gateway ${host} is active, role epoch ${roleEpoch}`, standby: `Gateway ${host} is not active`, offline: `to gateway ${host}`,
    }[word];
  },
  ended({ why }) {
    $("connection").dataset.state = "offline";
    $("connection").textContent = "Not connected";
    $("gateway").textContent = "";
    $("account").textContent = "";
    const lost = [...state.commands.values()].map(({ what, word }) => `${what}: ${word === "waiting" ? "not sent" : "not known"}.`);
    state.commands.clear();
    $("refusal").textContent = [why, ...lost].join(" ");
    showLogin(true);
  },
  welcome(it) {
    if (it.isAnew) {
      // Executions are missing, so only the open orders are known.
      state.rows = state.rows.filter((row) => !row.order);
      state.orders.clear();
      for (const order of it.openOrders) place(order);
      for (const [key, command] of state.commands) if (command.isAccepted) finish(key, "not known");
    }
    $("account").textContent = `Account ${it.account}`;
    showLogin(false);
    $("instrument").replaceChildren(...it.instruments.map((one) => new Option(one.symbol, one.instrument)));
    choose(state.instrument ?? it.instruments[0]?.instrument ?? null);
  },
  sent({ clOrdId }) { show(state.commands.get(clOrdId), "sent"); },
  decided({ execution: it, isPast }) {
    const command = state.commands.get(it.clOrdId);
    if (it.reason === "unknown_order") return finish(it.clOrdId, "too late");
    if (it.event === "rejected") return finish(it.clOrdId, "rejected", it.reason.replaceAll("_", " "));
    if (it.request === "cancel") {
      // Risk has only passed the cancel on. Matching reports whether the order was still open.
      command.isAccepted = true;
      return isPast && finish(it.clOrdId, "not known");
    }
    finish(it.clOrdId, "accepted");
    if (state.orders.has(it.order)) state.rows = state.rows.filter((row) => row !== command.row);
    else state.orders.set(it.order, Object.assign(command.row, { order: it.order }, isPast && { state: "ended", filled: "?" }));
  },
  execution(it) {
    if (it.event === "accepted" && it.request === "new") return place(it);
    const word = { requested: "done", too_late: "too late" }[it.event];
    for (const [key, command] of word ? state.commands : []) if (command.isAccepted && command.cancels === it.order) finish(key, word);
    const row = state.orders.get(it.order);
    if (!row || !it.state) return;
    Object.assign(row, { state: it.state, price: row.price && (it.price || row.price), quantity: it.quantity || row.quantity });
    // A cancelled order leaves nothing, however much of it has traded.
    if (it.state !== "cancelled") row.filled = row.quantity - (it.leaves ?? 0);
    dropOldRows();
  },
  balance(it) { state.balance = { cash: it.cash, positions: new Map(it.positions) }; },
  error(it) {
    if (it.clOrdId) finish(it.clOrdId, it.code === "forgotten" ? "not known" : "not placed", it.message);
    else show({ what: "The last message" }, "not accepted", it.message);
  },
  snapshot(it) { state.book = { buy: new Map(it.bids), sell: new Map(it.asks) }; },
  level(it) {
    if (it.quantity) state.book[it.side].set(it.price, it.quantity); else state.book[it.side].delete(it.price);
  },
  trade(it) {
    state.trades.unshift(it);
    state.trades.length = Math.min(state.trades.length, TRADES);
  },
};

/** Show an order as open. One of this page has its row already. */
function place({ order, side, price, quantity, leaves }) {
  if (!state.orders.has(order)) {
    state.orders.set(order, { order, side, price });
    state.rows.push(state.orders.get(order));
  }
  Object.assign(state.orders.get(order), { quantity, filled: quantity - leaves, state: "open" });
}

function dropOldRows() {
  const old = new Set(state.rows.filter((row) => !UNFINISHED.has(row.state)).slice(0, -ENDED_KEPT));
  state.rows = state.rows.filter((row) => !old.has(row));
  for (const row of old) state.orders.delete(row.order);
}

/** Show the outcome of a command of this page. */
function finish(key, word, why) {
  if (!state.commands.has(key)) return;
  dropOldRows();
  show(state.commands.get(key), word, why);
  state.commands.delete(key);
}

/** Show how far a command has come: below the form, and in the row of its order. */
function show(command, word, why) {
  command.word = word;
  if (command.row) Object.assign(command.row, { state: word, why }, word === "not known" && { filled: "?" });
  $("answer").dataset.word = word;
  $("answer").textContent = `${command.what}: ${word === "waiting" ? "waiting for a connection" : word}${why ? `, ${why}` : ""}`;
}

function choose(instrument) {
  if (instrument === null) return;
  if (instrument !== state.instrument) Object.assign(state, { instrument, book: null, trades: [] });
  $("instrument").value = instrument;
  connection.follow(instrument);
}

function showLogin(isShown) {
  if (document.querySelector("main").hidden === isShown) return;
  $("login").hidden = !isShown;
  document.querySelector("main").hidden = isShown;
  $(isShown ? "token" : "quantity").select();
}

// Drawing.

function drawSoon() {
  if (!state.isDirty) requestAnimationFrame(draw);
  state.isDirty = true;
}

function draw() {
  state.isDirty = false;
  const bids = levels("buy", -1), asks = levels("sell", 1), most = Math.max(1, ...[...bids, ...asks].map(([, lots]) => lots));
  for (const [id, found] of [["bids", bids], ["asks", asks]]) {
    showRows(id, found, ([price]) => price, (row, [price, lots]) => {
      say(row, "lots", lots).style.setProperty("--part", lots / most);
      say(row, "take", price).value = price;
    });
  }
  const [last] = state.trades, spread = bids.length && asks.length ? asks[0][0] - bids[0][0] : null;
  $("last").textContent = last?.price ?? "–";
  $("last").dataset.side = last?.aggressor ?? "";
  $("spread").textContent = spread === null ? "" : `spread ${spread}`;
  $("cash").textContent = state.balance?.cash.toLocaleString("en") ?? "–";
  $("position").textContent = state.balance ? (state.balance.positions.get(state.instrument) ?? 0).toLocaleString("en") : "–";
  showRows("trades", state.trades, (it) => it.seq, (row, it) => {
    say(row, "price", it.price).dataset.side = it.aggressor;
    say(row, "lots", it.quantity);
    say(row, "side", it.aggressor === "buy" ? "bought" : "sold");
  });
  showRows("orders", state.rows.toReversed(), (it) => it, (row, it) => {
    row.dataset.state = it.state;
    say(row, "order", it.order ?? "–");
    say(row, "side", it.side).dataset.side = it.side;
    say(row, "price", it.price || "market");
    say(row, "lots", `${it.filled} / ${it.quantity}`);
    say(row, "state", it.why ? `${it.state}: ${it.why}` : it.state);
    const button = row.querySelector("button");
    button.hidden = it.state !== "open";
    button.value = it.order;
    button.setAttribute("aria-label", `Cancel order ${it.order}`);
  });
}

function levels(side, direction) {
  return [...(state.book?.[side] ?? [])].sort((a, b) => direction * (a[0] - b[0])).slice(0, ROWS);
}

/** Show a row for each item. A row keeps its element while its key exists, so that no click is lost, nor the focus. */
function showRows(id, items, keyOf, fill) {
  const body = $(id).tBodies[0], rows = body.shown ?? new Map();
  body.shown = new Map(items.map((item) => [keyOf(item), rows.get(keyOf(item)) ?? $(`${id}-row`).content.firstElementChild.cloneNode(true)]));
  for (const [key, row] of rows) if (!body.shown.has(key)) row.remove();
  let at = body.firstElementChild;
  for (const item of items) {
    const row = body.shown.get(keyOf(item));
    fill(row, item);
    if (row === at) at = at.nextElementSibling; else body.insertBefore(row, at);
  }
}

function say(row, name, text) {
  const found = row.querySelector(`.${name}`);
  if (found.textContent !== String(text)) found.textContent = text;
  return found;
}

// Input.

function side() {
  return new FormData($("entry")).get("side");
}

function nameButton() {
  const isMarket = $("kind").value === "market";
  $("price").disabled = isMarket;
  $("send").textContent = `${side() === "buy" ? "Buy" : "Sell"} ${$("quantity").value} ${isMarket ? "at market" : `at ${$("price").value}`}`;
}

function send(fields, command) {
  state.commands.set(connection.nextKey, command);
  show(command, "waiting");
  connection.command(fields);
  drawSoon();
}

$("login").addEventListener("submit", (event) => {
  event.preventDefault();
  $("refusal").textContent = "";
  $("answer").textContent = "";
  Object.assign(state, { rows: [], balance: null });
  connection.logIn($("token").value);
});
$("entry").addEventListener("input", nameButton);
$("entry").addEventListener("submit", (event) => {
  event.preventDefault();
  const kind = $("kind").value;
  const order = { side: side(), quantity: $("quantity").valueAsNumber, price: kind === "market" ? 0 : $("price").valueAsNumber };
  const row = { ...order, filled: 0 };
  state.rows.push(row);
  send({ type: "new", instrument: state.instrument, kind, ...order }, { what: $("send").textContent, row });
});
// A double click, or a key that is held down, sends one order.
$("send").addEventListener("click", (event) => event.detail > 1 && event.preventDefault());
$("entry").addEventListener("keydown", (event) => event.key === "Enter" && event.repeat && event.preventDefault());
$("orders").addEventListener("click", ({ target, detail }) => {
  const cancels = Number(target.value);
  if (!cancels || detail > 1 || [...state.commands.values()].some((one) => one.cancels === cancels)) return;
  send({ type: "cancel", origClOrdId: cancels }, { what: `Cancel ${cancels}`, cancels });
});
// Only this page repeats its commands, so the browser asks before it leaves.
addEventListener("beforeunload", (event) => state.commands.size && event.preventDefault());
for (const id of ["bids", "asks"]) $(id).addEventListener("click", ({ target }) => {
  if (!target.value) return;
  $("price").value = target.value;
  nameButton();
});
$("instrument").addEventListener("change", () => choose(Number($("instrument").value)));
document.addEventListener("keydown", (event) => {
  const chosen = { KeyB: "buy", KeyS: "sell" }[event.code];
  if (!event.altKey || !chosen) return;
  event.preventDefault();
  document.querySelector(`input[name="side"][value="${chosen}"]`).checked = true;
  nameButton();
});

const home = `${location.protocol === "https:" ? "wss" : "ws"}://${location.host}/ws`;
const connection = new Connection(home, (message) => {
  handlers[message.type]?.(message);
  drawSoon();
});
nameButton();
$("token").focus();
