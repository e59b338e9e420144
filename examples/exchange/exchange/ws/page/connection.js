// Connection to the active gateway: switches between gateways, repeats undecided commands, and misses no message.

const RETRY_MS = 250, SILENCE_MS = 2000, GRACE_MS = 100;
const STANDBY = 4001;
/** Close codes after which a retry is useless. */
const FINAL = new Map([
  [4000, "This page sent too many invalid messages."], [4002, "The token is not known."], [4004, "This page sent too many messages."],
  [4005, "The account has logged in elsewhere."],
]);

export class Connection {
  #tell; #urls; #url = ""; #notBefore = new Map(); #heard = 0; #socket = null; #timer = 0;
  #token = ""; #client = 0; #isWelcome = false; #last = null; #nextKey = 1; #undecided = new Map(); #markets = new Map();

  /**
   * @param {string} home URL of the gateway that served this page; each gateway names the others.
   * @param {(message: object) => void} tell called with each message of the gateways, in order and once, and with four
   *   messages of this class: `state` after a change of the connection, `ended` with the reason if it cannot continue,
   *   `sent` when a command has left this page, and `decided` with the decision on a command of this page.
   */
  constructor(home, tell) {
    this.#urls = [home];
    this.#tell = tell;
    setInterval(() => {
      if (this.#socket && performance.now() - this.#heard > SILENCE_MS) this.#leave(SILENCE_MS);
    }, RETRY_MS);
  }

  /** Log in, and discard the state of an earlier login. */
  logIn(token) {
    this.#token = token;
    this.#client = 1 + Number(crypto.getRandomValues(new BigUint64Array(1))[0] >> 12n);
    this.#nextKey = 1;
    this.#undecided.clear();
    this.#forget();
    this.#connect(this.#url || this.#urls[0]);
  }

  /** The number that the next command gets. */
  get nextKey() { return this.#nextKey; }

  /** Send a command with the next number. The command is repeated until it is decided. */
  command(fields) {
    const made = { ...fields, clOrdId: this.#nextKey++ };
    this.#undecided.set(made.clOrdId, made);
    this.#say(made);
  }

  /** Subscribe to one instrument only, and renew the subscription after each reconnection. */
  follow(instrument) {
    if (this.#markets.has(instrument)) return;
    for (const other of this.#markets.keys()) this.#say({ type: "unsubscribe", instrument: other });
    this.#markets = new Map([[instrument, null]]);
    this.#say({ type: "subscribe", instrument });
  }

  // Switching between gateways.

  #connect(url) {
    this.#drop();
    this.#url = url;
    this.#heard = performance.now();
    this.#tell({ type: "state", word: "offline", url });
    const socket = this.#socket = new WebSocket(url);
    socket.onopen = () => {
      const seen = this.#last === null ? {} : { lastExecution: this.#last };
      socket.send(JSON.stringify({ type: "login", token: this.#token, client: this.#client, balances: true, ...seen }));
    };
    socket.onmessage = (event) => {
      if (socket !== this.#socket) return;
      this.#heard = performance.now();
      this.#take(JSON.parse(event.data));
    };
    socket.onclose = (event) => {
      if (socket !== this.#socket) return;
      if (!FINAL.has(event.code)) return this.#leave(event.code === STANDBY ? GRACE_MS : SILENCE_MS);
      this.#drop();
      this.#tell({ type: "ended", why: FINAL.get(event.code) });
    };
  }

  /** Switch to another gateway, by default the next in the list. For a while, ignore gateways that name the old one as active. */
  #leave(shunnedMs, next = this.#urls[(this.#urls.indexOf(this.#url) + 1) % this.#urls.length]) {
    this.#notBefore.set(this.#url, performance.now() + shunnedMs);
    this.#drop();
    this.#tell({ type: "state", word: "offline", url: next });
    this.#timer = setTimeout(() => this.#connect(next), this.#shunnedMs(next) && RETRY_MS);
  }

  #shunnedMs(url) {
    return Math.max(0, (this.#notBefore.get(url) ?? 0) - performance.now());
  }

  #drop() {
    clearTimeout(this.#timer);
    const before = this.#socket;
    this.#socket = null;
    this.#isWelcome = false;
    before?.close();
  }

  #say(message) {
    if (!this.#isWelcome || this.#socket.readyState !== WebSocket.OPEN) return;
    this.#socket.send(JSON.stringify(message));
    if (message.clOrdId) this.#tell({ type: "sent", clOrdId: message.clOrdId });
  }

  // Messages from gateways.

  #take(it) {
    if (it.others) this.#urls = [...new Set([...this.#urls, ...it.others])];
    if (it.type === "welcome") return this.#welcome(it);
    if (it.type === "standby") return this.#standby(it);
    if (it.type === "execution") {
      if (it.seq !== this.#last + 1) return this.#beginAnew(`execution ${it.seq} came after ${this.#last}`);
      this.#last = it.seq;
    } else if (it.type === "snapshot" || it.type === "level" || it.type === "trade") {
      const before = this.#markets.get(it.instrument);
      // Increments of an earlier subscription may arrive before the snapshot of this one.
      if (before === undefined || (before === null && it.type !== "snapshot")) return;
      if (it.type !== "snapshot" && it.seq !== before + 1) return this.#beginAnew(`increment ${it.seq} came after ${before}`);
      this.#markets.set(it.instrument, it.seq);
    }
    if (this.#undecided.delete(it.clOrdId) && it.type !== "error") this.#decide(it.execution ?? it, it.type === "repeat");
    this.#tell(it);
  }

  /** Invariant: a decision is this page's only if it names its client. Another page may have used the same number. */
  #decide(execution, isPast) {
    const { clOrdId } = execution;
    if (execution.client === this.#client) this.#tell({ type: "decided", execution, isPast });
    else this.#tell({ type: "error", clOrdId, code: "stale", message: "another login has used its number" });
  }

  #welcome(it) {
    this.#isWelcome = true;
    clearTimeout(this.#timer);
    // If the gateway no longer has all missed executions, start again from the open orders.
    const isAnew = this.#last === null || it.executionsFrom > this.#last + 1;
    if (isAnew) this.#last = it.executionsFrom - 1;
    this.#nextKey = Math.max(this.#nextKey, it.lastClOrdId + 1);
    this.#tell({ type: "state", word: "active", url: this.#url, roleEpoch: it.roleEpoch });
    this.#tell({ ...it, isAnew });
    for (const [instrument, after] of this.#markets) this.#say({ type: "subscribe", instrument, ...(after === null ? {} : { after }) });
    // Repeat undecided commands with their old numbers, so that each is decided at most once.
    for (const command of this.#undecided.values()) this.#say(command);
  }

  #standby(it) {
    this.#isWelcome = false;
    this.#tell({ type: "state", word: "standby", url: this.#url });
    clearTimeout(this.#timer);
    // Gateways learn about each other from the log, so this page may notice a crash before them.
    if (it.use && it.use !== this.#url) this.#timer = setTimeout(() => this.#leave(GRACE_MS, it.use), this.#shunnedMs(it.use));
  }

  /** Discard all state and reconnect, since a gateway has violated the protocol. */
  #beginAnew(fault) {
    reportError(new Error(fault));
    this.#forget();
    this.#leave(SILENCE_MS);
  }

  #forget() {
    this.#last = null;
    for (const instrument of this.#markets.keys()) this.#markets.set(instrument, null);
  }
}
