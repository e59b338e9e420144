// Web page of the exchange: shows the messages of the gateways, at most once per frame, and handles input.

import { Connection } from "/connection.js";

const ROWS = 10, TRADES = 20, ENDED_KEPT = 20;
const $ = (id) => document.getElementById(id);
const state = { orders: new Map(), sent: new Map(), instrument: null, book: null, trades: [], balance: null, isDirty: false };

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
    $("refusal").textContent = why;
    showLogin(true);
  },
  welcome(it) {
    if (it.isAnew) state.orders = new Map(it.openOrders.map((order) => [order.order, { ...order, state: "open" }]));
    $("account").textContent = `Account ${it.account}`;
    showLogin(false);
    $("instrument").replaceChildren(...it.instruments.map((one) => new Option(one.symbol, one.instrument)));
    choose(state.instrument ?? it.instruments[0]?.instrument ?? null);
  },
  execution(it) {
    if (it.clOrdId) decided(it.clOrdId, it);
    if (it.event === "accepted" && it.request === "new") {
      state.orders.set(it.order, { order: it.order, side: it.side, price: it.price, quantity: it.quantity, leaves: it.quantity, state: "open" });
      return;
    }
    const order = state.orders.get(it.order);
    if (!order || !it.state) return;
    Object.assign(order, { leaves: it.leaves ?? 0, state: it.state, price: it.price || order.price, quantity: it.quantity || order.quantity });
    const ended = [...state.orders.values()].filter((one) => one.state !== "open");
    for (const one of ended.slice(0, Math.max(0, ended.length - ENDED_KEPT))) state.orders.delete(one.order);
  },
  balance(it) { state.balance = { cash: it.cash, positions: new Map(it.positions) }; },
  repeat(it) { decided(it.clOrdId, it.execution); },
  error(it) { answer(it.clOrdId, it.code === "forgotten" ? "not known" : "not accepted", it.message); },
  snapshot(it) { state.book = { buy: new Map(it.bids), sell: new Map(it.asks) }; },
  level(it) {
    if (it.quantity) state.book[it.side].set(it.price, it.quantity); else state.book[it.side].delete(it.price);
  },
  trade(it) {
    state.trades.unshift(it);
    state.trades.length = Math.min(state.trades.length, TRADES);
  },
};

function decided(key, it) {
  answer(key, it.event, it.event === "rejected" ? it.reason.replaceAll("_", " ") : "");
}

/** Show the outcome of a command. */
function answer(key, word, why) {
  const what = state.sent.get(key);
  if (key && !what) return;
  state.sent.delete(key);
  $("answer").dataset.word = word;
  $("answer").textContent = `${what ?? "The last message"}: ${word}${why && `, ${why}`}`;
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

function draw() {
  state.isDirty = false;
  const bids = levels("buy", -1), asks = levels("sell", 1), most = Math.max(1, ...[...bids, ...asks].map(([, lots]) => lots));
  for (const [id, found] of [["bids", bids], ["asks", asks]]) {
    show(id, found, ([price]) => price, (row, [price, lots]) => {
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
  show("trades", state.trades, (it) => it.seq, (row, it) => {
    say(row, "price", it.price).dataset.side = it.aggressor;
    say(row, "lots", it.quantity);
    say(row, "side", it.aggressor === "buy" ? "bought" : "sold");
  });
  show("orders", [...state.orders.values()].reverse(), (it) => it.order, (row, it) => {
    row.dataset.state = it.state;
    say(row, "order", it.order);
    say(row, "side", it.side).dataset.side = it.side;
    say(row, "price", it.price || "market");
    say(row, "lots", `${it.quantity - it.leaves} / ${it.quantity}`);
    say(row, "state", it.state);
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
function show(id, items, keyOf, fill) {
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

function send(fields, what) {
  const key = connection.command(fields);
  state.sent.set(key, what);
  $("answer").dataset.word = "sent";
  $("answer").textContent = `${what}: sent`;
}

$("login").addEventListener("submit", (event) => {
  event.preventDefault();
  $("refusal").textContent = "";
  state.sent.clear();
  state.balance = null;
  connection.logIn($("token").value);
});
$("entry").addEventListener("input", nameButton);
$("entry").addEventListener("submit", (event) => {
  event.preventDefault();
  const kind = $("kind").value;
  send({
    type: "new", instrument: state.instrument, side: side(), kind,
    quantity: $("quantity").valueAsNumber, price: kind === "market" ? 0 : $("price").valueAsNumber,
  }, $("send").textContent);
});
$("orders").addEventListener("click", ({ target }) => {
  if (target.value) send({ type: "cancel", origClOrdId: Number(target.value) }, `Cancel ${target.value}`);
});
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
  if (!state.isDirty) requestAnimationFrame(draw);
  state.isDirty = true;
});
nameButton();
$("token").focus();
