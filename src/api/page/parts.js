// The parts of the page, as functions of status.json (src/tree/inventory.rs) and events.

import { el, table } from "./dom.js";

/** With more boxes than this, the volume table lists copies instead of having a column for each box. */
const BOX_COLUMNS = 6;
/** A cause names this many volumes for each of its effects. */
const NAMED = 12;

function bytes(count) {
  if (!Number.isFinite(count)) return "–";
  const power = Math.floor(Math.log2(Math.max(count, 1)) / 10);
  const value = count / 1024 ** power;
  return `${Number(value.toFixed(value < 10 ? 1 : 0))} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power]}`;
}

function duration(seconds) {
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`;
}

export const utc = (seconds) => `${new Date(seconds * 1000).toISOString().slice(0, 19).replace("T", " ")} UTC`;
export const badge = (tone, text) => el(`span.badge.${tone}`, text);
const opener = (path, name) => el("button.name", { "data-open": path }, name);

const serviceTone = ({ state }) => ({ running: "ok", stopped: "advice", failed: "critical" })[state] ?? "warning";

/** The tones of a volume's row: of its state, and of its service. */
export const volumeTones = (it) => [stateTone(it), ...(it.service ? [serviceTone(it.service)] : [])];

function stateTone({ state }) {
  if (["unsized", "undeployed"].includes(state)) return "advice";
  if (["stopped", "failed", "wedged"].includes(state)) return "critical";
  return state === "ready" ? "ok" : "warning";
}

function effect({ severity, code, paths }) {
  const volumes = paths.filter((path) => path.startsWith("volumes/"));
  return el(
    "div.effect",
    el(`button.badge.${severity}`, { "data-filter": code }, code, paths.length > 1 && ` (${paths.length})`),
    volumes.slice(0, NAMED).map((path) => opener(path, path.split("/")[1])),
    volumes.length > NAMED && el("small", `and ${volumes.length - NAMED} more`),
  );
}

export function problem({ severity, code, text, command, effects = [] }) {
  const title = el("h3", badge(severity, severity), code);
  return el(`article.card.problem.${severity}`, title, el("p", text), el("code", command), effects.map(effect));
}

function mark(copy, attributes = {}) {
  const tone = copy.resync ? "warning" : copy.healthy ? "ok" : "critical";
  return el(`i.mark.${tone}${copy.kind === "replica" ? "" : ".diskless"}${copy.primary ? ".used" : ""}`, attributes);
}

function copyState({ kind, disk, resync, primary, healthy }) {
  let state = disk ?? "unknown";
  if (resync) state = `resync ${Math.floor(resync.percent)}%`;
  else if (disk && kind !== "replica") state = kind;
  else if (disk === "UpToDate" && !healthy) state = "disconnected";
  else if (disk === "UpToDate" && primary) return "in use";
  return primary ? `${state}, in use` : state;
}

export function legend() {
  const kinds = {
    copy: {},
    "in use": { primary: true },
    diskless: { kind: "client" },
    resync: { resync: {} },
    unhealthy: { healthy: false },
  };
  const entry = ([name, copy]) => el("span.copy", mark({ kind: "replica", healthy: true, ...copy }), name);
  return el("span.legend", Object.entries(kinds).map(entry));
}

function pool({ name, kind, used_bytes, size_bytes, thin_metadata_percent: metadata }) {
  const percent = Math.round((100 * used_bytes) / Math.max(size_bytes, 1));
  const tone = percent >= 95 ? "critical" : percent >= 80 ? "warning" : "advice";
  return el(
    "label.pool",
    el("span", name, " ", el("small", kind, metadata !== null && `, metadata ${metadata}%`)),
    el("small", `${percent}% of ${bytes(size_bytes)}`),
    el(`progress.${tone}`, { max: 100, value: percent }),
  );
}

/** `copies` has a pair of volume and copy for each mark in this box's map. */
export function box(it, leader, copies) {
  const state = badge(it.state === "up" ? "ok" : it.reachable ? "warning" : "critical", it.state);
  const marks = copies.map(([{ name }, copy]) =>
    mark(copy, { title: `${name}: ${copyState(copy)}`, "data-open": `volumes/${name}` }),
  );
  return el(
    "article.card.box",
    el("h3", opener(`nodes/${it.name}`, it.name), it.name === leader && badge("advice", "leader"), state),
    el("small", `${it.address} · DRBD ${it.drbd ?? "unknown"}`),
    it.pools.map(pool),
    el(marks.length > 120 ? "div.map.dense" : "div.map", marks),
  );
}

function resync({ box, resync }) {
  const pace = resync?.seconds_left
    ? `, ${bytes(resync.bytes_per_second)}/s, ${duration(resync.seconds_left)} left`
    : "";
  return resync && el("div", el("small", `${box} ${Math.floor(resync.percent)}%${pace}`));
}

function rateColumns(copiesOf, classes) {
  const sum = (field) => (item) => {
    const rates = copiesOf(item).flatMap(({ io }) => io?.[field] ?? []);
    return rates.length ? bytes(rates.reduce((all, rate) => all + rate)) : null;
  };
  return [
    ["Read/s", sum("read_bytes_per_second"), classes],
    ["Write/s", sum("written_bytes_per_second"), classes],
  ];
}

const serving = ({ state, box }) => (box ? `${state} on ${box}` : state);

function usedFor({ consumer, service, service_name: name }) {
  return [
    consumer ? el("p", el("small", consumer)) : null,
    service ? el("p", el("small", name ?? "service"), " ", badge(serviceTone(service), serving(service))) : null,
  ];
}

export function volumes(items, boxes) {
  const inColumn = (copy) => el("span.copy", mark(copy), copyState(copy));
  const inList = (copy) => el("span.copy", { title: copyState(copy) }, mark(copy), copy.box);
  const column = ({ name }) => [name, (it) => it.copies.filter((copy) => copy.box === name).map(inColumn), ".wide"];
  const byBox = boxes.length <= BOX_COLUMNS ? boxes.map(column) : [];
  return table(items, [
    ["Volume", (it) => [opener(`volumes/${it.name}`, it.name), usedFor(it)]],
    ["Size", (it) => bytes(it.size_bytes), ".number"],
    ["State", (it) => [badge(stateTone(it), it.state), it.copies.map(resync)]],
    ...byBox,
    ["Copies", (it) => it.copies.map(inList), byBox.length ? ".narrow" : ""],
    ...rateColumns((it) => it.copies, ".number.wide"),
  ]);
}

/** Lines of `events`: six words, then free text. */
export function events(lines) {
  const entry = (line) => {
    const [, time, box, user, kind, path, ...words] = line.split(" ");
    const subject = path === "." || ["problem", "cleared"].includes(kind) ? kind : `${path} ${kind}`;
    const text = el("span", el("b", kind === "request" ? `${user}@${box}` : subject), " ", words.join(" "));
    return el("li", el("time", { title: time }, time.slice(5, 19).replace("T", " ")), text);
  };
  return lines.length > 0 && el("ol.card", lines.map(entry));
}

function facts(all) {
  const pairs = Object.entries(all).map(([name, value]) => el("div", el("dt", name), el("dd", value ?? "–")));
  return el("dl", pairs);
}

export function volumeDetails(it) {
  return [
    facts({
      State: it.detail,
      "Used for": it.consumer,
      Service: it.service && [serving(it.service), it.service.reason && `: ${it.service.reason}`],
      Size: bytes(it.size_bytes),
      Pool: it.pool,
      Group: it.group,
      Device: it.device,
      "Usable copies": `${it.usable_copies} of ${it.wanted_copies}`,
      "Quorum margin": it.quorum_margin,
      Verified: it.verified && utc(it.verified),
    }),
    table(it.copies, [
      ["Box", (copy) => el("span.copy", mark(copy), copy.box)],
      ["State", (copy) => [copyState(copy), resync(copy)]],
      ["Behind", (copy) => bytes(copy.out_of_sync_bytes), ".number"],
      ...rateColumns((copy) => [copy], ".number"),
    ]),
    table([...it.snapshots].reverse(), [
      ["Snapshot", (snapshot) => snapshot.name],
      ["Created", (snapshot) => utc(snapshot.created)],
      ["State", (snapshot) => snapshot.state],
      ["Boxes", (snapshot) => snapshot.boxes.join(" ")],
    ]),
  ];
}

export function boxDetails(it) {
  return [
    facts({ State: it.state, Address: it.address, holdfast: it.version, DRBD: it.drbd, Labels: it.labels }),
    it.pools.map(pool),
    table(it.disks, [
      ["Disk", (disk) => disk.name],
      ["Size", (disk) => bytes(disk.size_bytes), ".number"],
      ["Pool", (disk) => disk.pool],
      ["State", (disk) => [disk.state, disk.reason && `: ${disk.reason}`]],
      ["Model", (disk) => disk.model],
      ["Serial", (disk) => disk.serial],
    ]),
  ];
}
