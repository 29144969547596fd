// Polls the box that served the page, and keeps what the reader has filtered, expanded or opened.

import { el, show } from "./dom.js";
import * as parts from "./parts.js";

const EVERY_MS = 2000;
/** Data is stale when an answer takes this long. A slow link still gets the time to finish it. */
const LATE_MS = 5000;
const GIVE_UP_MS = 60000;
const TONES = ["critical", "warning", "ok", "advice"];

const [filter, dialog] = ["filter", "dialog"].map((id) => document.getElementById(id));
const limits = { problems: 3, volumes: 25, events: 8 };
let status = null;
let events = [];
let opened = "";
let staleBecause = null;

const matches = (...words) => words.join(" ").toLowerCase().includes(filter.value.trim().toLowerCase());
const staleText = () => `${status ? `Stale data from ${parts.utc(status.time)}` : "No data"}: ${staleBecause}`;

function list(id, title, items, total, render) {
  const [shown, hidden] = [items.slice(0, limits[id]), items.length - limits[id]];
  const heading = el("h2", title, el("small", items.length === total ? total : `${items.length} of ${total}`));
  show(id, heading, render(shown), hidden > 0 && el("button", { "data-more": id }, `Show more (${hidden})`));
}

function renderSummary() {
  const worst = status.problems[0]?.severity ?? "advice";
  const [tone, name] = [worst === "advice" ? "ok" : worst, status.cluster ?? "holdfast"];
  const word = staleBecause ? "stale" : tone;
  const leader = status.leader ? `leader ${status.leader}` : "no leader, so this view may be stale";
  const source = el("small", `seen from ${status.box} · ${leader} · ${parts.utc(status.time)}`);
  document.title = `${word.toUpperCase()} · ${name}`;
  show("summary", el("h1", name, parts.badge(staleBecause ? "warning" : tone, word)), source);
}

function renderBoxes(volumes) {
  const copies = new Map(status.boxes.map(({ name }) => [name, []]));
  for (const volume of volumes) for (const copy of volume.copies) copies.get(copy.box)?.push([volume, copy]);
  const boxes = status.boxes.filter((it) => matches(it.name, it.state) || copies.get(it.name).length);
  const cards = boxes.map((it) => parts.box(it, status.leader, copies.get(it.name)));
  show("boxes", el("h2", "Boxes", el("small", boxes.length), parts.legend()), el("div.cards", cards));
}

function renderDetails() {
  const [kind, name] = opened.split("/");
  const [all, details] = kind === "nodes" ? [status.boxes, parts.boxDetails] : [status.volumes, parts.volumeDetails];
  const it = all.find((it) => it.name === name);
  const isOwn = (path) => `${path}/`.startsWith(`${opened}/`);
  show(
    "details",
    el("h1", name, staleBecause && parts.badge("warning", "stale")),
    it ? details(it) : el("p", "It no longer exists."),
    status.problems.filter(({ path }) => isOwn(path)).map(parts.problem),
    parts.events(events.filter((line) => isOwn(line.split(" ")[5]))),
  );
}

function render() {
  show("stale", staleBecause && staleText());
  if (!status) return;
  renderSummary();
  // What is listed under a cause would push it out of sight. Only a filter finds such problems and their events.
  const searches = filter.value.trim() !== "";
  const listed = new Set(status.problems.flatMap((it) => it.effects ?? []).flatMap((it) => it.paths));
  const all = status.problems.filter((it) => searches || it.under === undefined);
  const problems = all.filter((it) => matches(it.severity, it.code, it.text));
  const cards = (shown) => el("div.cards", shown.map(parts.problem));
  if (all.length) list("problems", "Problems", problems, all.length, cards);
  else show("problems");
  const volumes = status.volumes.filter((it) =>
    matches(it.name, it.state, ...it.copies.map((copy) => copy.box), it.consumer, it.service_name, it.service?.state),
  );
  renderBoxes(volumes);
  const rank = (it) => Math.min(...parts.volumeTones(it).map((tone) => TONES.indexOf(tone)));
  volumes.sort((one, other) => rank(one) - rank(other));
  list("volumes", "Volumes", volumes, status.volumes.length, (shown) => parts.volumes(shown, status.boxes));
  const standsAlone = ([, , , , kind, path]) => ["request", "leader", "daemon"].includes(kind) || !listed.has(path);
  const lines = events.filter((line) => (searches ? matches(line) : standsAlone(line.split(" "))));
  list("events", "Recent events", lines, events.length, parts.events);
  if (dialog.open) renderDetails();
}

function setStale(because) {
  staleBecause = because;
  render();
}

async function get(file) {
  // fetch refuses a relative URL if the page's own has a password in it.
  const url = new URL(file, location.origin + location.pathname);
  const response = await fetch(url, { signal: AbortSignal.timeout(GIVE_UP_MS) }).catch(() => null);
  if (!response) throw new Error("this box does not answer; try another one");
  if (response.ok) return response.text();
  const refusal = await response.json().catch(() => []);
  throw new Error(refusal[0]?.message ?? `status ${response.status}`, { cause: response.status });
}

async function poll() {
  const [begun, late] = [performance.now(), setTimeout(setStale, LATE_MS, "still waiting for an answer")];
  try {
    status = JSON.parse(await get("status.json"));
    events = (await get("events")).split("\n").filter(Boolean).reverse();
    setStale(null);
  } catch (error) {
    // Each further attempt would ask for the password again.
    if (error.cause === 401) return setStale("the token is no longer valid; reload to log in");
    setStale(error.message);
  } finally {
    clearTimeout(late);
  }
  // Large clusters and slow devices are polled less often.
  setTimeout(poll, EVERY_MS + Math.min(3 * (performance.now() - begun), LATE_MS));
}

filter.addEventListener("input", render);
document.addEventListener("click", ({ target }) => {
  const { open, more, filter: words } = target.dataset;
  if (words || target === dialog || target.id === "close") dialog.close();
  if (words) filter.value = words;
  if (more) limits[more] *= 4;
  if (open) {
    opened = open;
    dialog.showModal();
  }
  if (open || more || words) render();
});
poll();
