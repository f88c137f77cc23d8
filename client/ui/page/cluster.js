// The state of the cluster: the verdict, the figures, the replicas, the journal and the proposals.

import { explain, post } from "./api.js";
import { byId, clock, html, number, refresh, setText, size, span } from "./dom.js";

/** @import {Entry, Level, Overview, Position, Problem, Proposal, ReplicaView} from "./types.js" */

/** How long a view change is mentioned at the top of the page, in milliseconds. */
const newsMs = 60000;

/** @param {Overview} o */
export function showCluster(o) {
  byId("content").hidden = false;
  byId("content").classList.remove("stale");
  showIdentity(o);
  byId("state").className = `state ${o.verdict.level}`;
  setText(byId("verdict"), o.verdict.text);
  refresh(byId("problems"), o.problems, () => o.problems.map(problem));
  refresh(byId("consequences"), o.consequences, () => o.consequences.map(problem));
  byId("consequences-box").hidden = o.consequences.length === 0;
  byId("remedy").hidden = o.demo || !o.replicas.some((r) => r.caught);
  byId("amnesty").hidden = !o.demo || !o.accusations;
  const now = Date.parse(o.samples.at(-1)?.time ?? "");
  const news = o.journal.find((e) => e.viewChange && now - Date.parse(e.time) < newsMs);
  byId("invitation").hidden = !o.demo || o.verdict.level !== "good" || news !== undefined;
  byId("news").hidden = o.verdict.level === "bad"; // The new primary is of no use then.
  refresh(byId("news"), news ?? null, () => (news ? story(news) : []));
  showFigures(o);
  showReplicas(o);
  refresh(byId("journal"), o.journal, () => o.journal.map(journalEntry).reverse());
  showProposals(o);
}

/** @param {Problem} p */
function problem(p) {
  return html("li", { class: p.level }, p.text, " ", p.quote && html("q", {}, p.quote));
}

/**
 * Reports that the page cannot get new data, and dims the old data that it still shows.
 * @param {string} text
 */
export function showFailure(text) {
  byId("state").className = "state bad";
  setText(byId("verdict"), text);
  for (const id of ["invitation", "consequences-box", "remedy", "amnesty", "outvoted"]) byId(id).hidden = true;
  for (const id of ["problems", "news"]) refresh(byId(id), null, () => []);
  byId("content").classList.add("stale");
}

/** @param {Overview} o */
function showIdentity(o) {
  const program = o.program === "" ? "(none yet)" : o.program?.slice(0, 16);
  const identity = [o.demo ? "demo" : "cluster", o.cluster, o.application && `· ${o.application}`, program];
  setText(byId("identity"), identity.filter(Boolean).join(" "));
  byId("identity").title = o.program ? `The active program has the SHA-256 ${o.program}.` : "";
}

/** @param {Overview} o */
function showFigures(o) {
  const unknown = "unknown";
  const figures = {
    primary: o.position ? `Replica ${o.position.primary}` : unknown,
    view: o.position ? `${o.position.view}` : unknown,
    epoch: o.position ? `${o.position.epoch}` : unknown,
    executed: o.executed === null ? unknown : `${o.executed}`,
    confirmation: `confirmed by at least ${o.tolerated + 1}`,
    quorum: `${o.quorum} of ${o.voters}`,
    tolerated: `tolerates ${o.tolerated} faulty ${o.tolerated === 1 ? "replica" : "replicas"}`,
  };
  for (const [id, text] of Object.entries(figures)) setText(byId(id), text);
}

/** @type {Record<string, [string, Level]>} */
const states = {
  normal: ["Voting", "good"],
  changing: ["Changing view", "warning"],
  learner: ["Catching up", "warning"],
  starting: ["Starting", "warning"],
  connecting: ["Connecting", "info"],
  refuses: ["Refuses the key", "warning"],
  unreachable: ["No answer", "bad"],
  stranger: ["Wrong replica", "bad"],
  halted: ["Halted", "bad"],
};

const actionError = html("p", { id: "action-error", class: "error", role: "alert" });

/** @type {ReturnType<typeof setTimeout> | undefined} */
let actionErrorTimer;

/**
 * Performs an action of the demo, and reports whether that has worked. If not, the reason appears below the given
 * element. It soon becomes outdated, so it disappears after a while.
 * @param {string} path
 * @param {Element} place
 */
export async function act(path, place) {
  actionError.remove();
  try {
    await post(path);
    return true;
  } catch (error) {
    setText(actionError, explain(error));
    place.after(actionError);
    actionError.scrollIntoView({ block: "nearest" });
    clearTimeout(actionErrorTimer);
    actionErrorTimer = setTimeout(() => actionError.remove(), 15000);
    return false;
  }
}

/** The card of one replica. It is updated in place, so that its buttons keep the keyboard's focus. */
class Card {
  /** @param {number} index */
  constructor(index) {
    this.index = index;
    this.process = "";
    this.lying = false;
    this.role = html("span", { class: "role" });
    this.badge = html("span");
    this.address = html("p", { class: "hint address" });
    this.facts = html("dl");
    this.power = this.button(() => (this.process === "stopped" ? "restart" : "stop"));
    this.speed = this.button(() => (this.process === "slowed" ? "restore" : "slow"));
    this.wipe = this.button(() => "wipe");
    this.lie = this.button(() => (this.lying ? "behave" : "lie"));
    this.equivocate = this.button(() => "equivocate");
    this.hold = this.button(() => "hold");
    this.lie.title = "A liar sends wrong results to clients";
    this.equivocate.title = "The primary proposes different batches to different backups";
    this.hold.title = "The primary keeps every request waiting for almost two seconds";
    const row = (/** @type {Node[]} */ ...buttons) => html("div", { class: "buttons" }, ...buttons);
    this.buttons = html("div", {}, row(this.power, this.speed, this.wipe), row(this.lie, this.equivocate, this.hold));
    this.version = html("p", { class: "hint version" });
    const top = html("div", { class: "top" }, html("h3", {}, `Replica ${index}`), this.role);
    this.element = html("li", {}, top, this.address, this.badge, this.facts, this.version);
  }

  /** @param {() => string} action */
  button(action) {
    const button = html("button", { type: "button" });
    button.addEventListener("click", () => {
      if (button.ariaDisabled !== "true") void act(`replicas/${this.index}/${action()}`, this.buttons);
    });
    return button;
  }

  /**
   * @param {ReplicaView} r
   * @param {Position | null} position
   */
  update(r, position) {
    const primary = r.index === position?.primary;
    let [word, level] = states[r.state] ?? ["Unknown", "warning"];
    if (r.process === "stopped") [word, level] = ["Stopped", "bad"];
    if (r.process === "slowed") [word, level] = [`${word}, slowly`, "warning"];
    if (r.caught) [word, level] = [`${word}, caught lying`, "bad"];
    this.element.className = `replica ${level}${primary ? " primary" : ""}`;
    this.badge.className = `badge ${level}`;
    setText(this.badge, word);
    setText(this.role, primary ? "primary" : !r.votes ? "no vote" : position ? "backup" : "");
    setText(this.address, r.owner ? `${r.owner} at ${r.address}` : r.address);
    this.version.title = r.claim?.version ?? "";
    setText(this.version, r.claim?.version || "–");
    refresh(this.facts, r.claim, () => facts(r));
    this.process = r.process;
    this.lying = r.lying;
    if (r.process) this.updateButtons(primary);
  }

  /** @param {boolean} primary */
  updateButtons(primary) {
    /** @type {[HTMLButtonElement, string][]} */
    const labels = [
      [this.power, this.process === "stopped" ? "Restart" : "Stop"],
      [this.speed, this.process === "slowed" ? "Speed up" : "Slow down"],
      [this.wipe, "Wipe"],
      [this.lie, this.lying ? "Stop lying" : "Lie"],
      [this.equivocate, "Equivocate"],
      [this.hold, "Hold back"],
    ];
    for (const [button, label] of labels) {
      setText(button, label);
      const lies = [this.lie, this.equivocate, this.hold].includes(button);
      button.ariaLabel = `${label}${lies ? " as" : ""} replica ${this.index}`;
    }
    // A button with the attribute "disabled" would lose the keyboard's focus.
    const stopped = this.process === "stopped";
    this.speed.ariaDisabled = this.lie.ariaDisabled = String(stopped);
    this.equivocate.ariaDisabled = this.hold.ariaDisabled = String(stopped || !primary);
    if (!this.buttons.isConnected) this.element.append(this.buttons);
  }
}

/** @param {ReplicaView} r */
function facts({ claim: c }) {
  /** @type {[string, string | null, boolean | null][]} */
  const rows = [
    ["View, epoch", c && `${c.view}, ${c.epoch}`, c && c.differs],
    ["Executed", c && `${c.executed}`, false],
    ["Lag", c && (c.lag ? `${number(c.lag)} behind` : "none"), c && c.lag > 0],
    ["Waiting", c && number(c.pending), false],
    ["Links", c && `${c.links} of ${c.peers}`, c && c.links < c.peers],
    ["Answers in", c && span(c.roundTrip * 1e3), false],
    ["State", c?.stateLimit ? size(c.state) : null, c && c.stateLimit > 0 && c.state >= 0.8 * c.stateLimit],
    ["Disk used", c?.disk ? size(c.disk) : null, false],
    ["Disk free", c?.diskFree ? size(c.diskFree) : null, false],
  ];
  return rows.map(([name, value, odd]) =>
    html("div", {}, html("dt", {}, name), html("dd", {}, odd ? html("mark", {}, value) : (value ?? "–"))),
  );
}

/** @type {Map<number, Card>} */
const cards = new Map();

/** @param {Overview} o */
function showReplicas(o) {
  const elements = o.replicas.map((r) => {
    const card = cards.get(r.index) ?? new Card(r.index);
    cards.set(r.index, card);
    card.update(r, o.position);
    return card.element;
  });
  refresh(byId("replicas"), o.replicas.map((r) => r.index), () => elements);
}

/** @param {Entry} e */
function story(e) {
  return [e.text, " ", e.viewChange && html("a", { href: "#change-title" }, "See how it happened.")];
}

/** @param {Entry} e */
function journalEntry(e) {
  return html("li", { class: e.level }, html("time", { datetime: e.time }, clock(e.time)), html("p", {}, ...story(e)));
}

/** @param {Overview} o */
function showProposals(o) {
  byId("proposals-panel").hidden = !o.keys;
  const none = o.proposals.known ? "There are none." : "Too few replicas have listed their proposals.";
  refresh(byId("proposals"), o.proposals, () =>
    o.proposals.open.length ? o.proposals.open.map(proposal) : [html("p", { class: "empty" }, none)],
  );
}

/** @param {Proposal} p */
function proposal(p) {
  const expiry = new Date(p.expires).toLocaleString("en-GB");
  const review = p.program ? ["Read the source with ", html("code", {}, `pbft proposals ${p.id}`), ". "] : [];
  return html(
    "article",
    { class: "proposal" },
    html("h3", {}, `${p.approvals.length} of ${p.needed} approvals`),
    html("ul", {}, ...p.changes.map((line) => html("li", {}, line))),
    html("p", { class: "hint" }, `Approved by ${p.approvals.join(", ")}. It expires on ${expiry}.`),
    html("p", { class: "hint" }, ...review, "To approve it, run ", html("code", {}, `pbft approve ${p.id}`)),
  );
}
