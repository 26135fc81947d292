// A search across the partitions of a topic. The node searches one partition in bounded steps, and this
// module merges the partitions by time.

import * as api from "./api.js";

/** @import { Match, Searched, TopicDetail, Unexamined } from "./types.js" */
/** @typedef {Match & {partition: number, history: number, open?: boolean}} Found */
/**
 * @typedef {object} Query
 * @property {string} topic
 * @property {number} [partition]
 * @property {{key?: string, text?: string, header?: string, where?: string, since?: number, until?: number}} filter
 * @property {number} [from]
 * @property {number} [to]
 * @property {boolean} oldestFirst
 * @property {number} budget bytes that one run may read from the bucket
 *
 * @typedef {object} Cursor
 * @property {number} partition
 * @property {number} history
 * @property {number} from with to, the offsets that are left
 * @property {number} to
 * @property {number} end where a live tail continues
 * @property {number} [size] the offsets to search in all; undefined before the first step
 * @property {number} [reached] the timestamp at which the search stands
 * @property {boolean} [plain] whether its leader is of release 0.3.0, which cannot decode
 * @property {boolean} [failed] whether offsets were left out after an error
 * @property {Found[]} waiting matches that may have to follow those of other partitions
 */

export const PAGE_SIZE = 20;
const PARALLEL = 4;
const STEP_BYTES = 8 << 20;
const TAIL_MS = 1000;
const TAIL_RECORDS = 200;

export class Search {
  /** @type {Found[]} */
  found = [];
  /** @type {Map<number, string>} why partitions could not be searched */
  failures = new Map();
  /** @type {Error | undefined} */
  error;
  bytes = 0;
  bucketBytes = 0;
  /** @type {"searching" | "tailing" | "idle" | "canceled" | "limited"} */
  state = "idle";
  /** Whether the live tail has passed over records. */
  skipped = false;
  /** @type {(Unexamined & {partition: number}) | undefined} the records that the condition could not be tested on */
  unexamined;
  /** The records in which the condition needed a missing field or met another type. */
  inapplicable = 0;

  /** @type {Cursor[] | undefined} */
  #cursors;
  #limit = 0;
  #running = new AbortController();

  /** @param {Query} query @param {() => void} changed */
  constructor(query, changed) {
    this.query = query;
    this.changed = changed;
  }

  get complete() {
    return this.#cursors?.every((c) => c.from >= c.to && c.waiting.length === 0) ?? false;
  }

  /** The fraction of the offsets that have been searched. */
  get progress() {
    const cursors = this.#cursors ?? [];
    const left = cursors.reduce((sum, c) => sum + c.to - c.from, 0);
    return 1 - left / cursors.reduce((sum, c) => sum + (c.size ?? c.to - c.from), 0) || 0;
  }

  cancel() {
    this.#running.abort();
    this.state = this.state === "searching" ? "canceled" : "idle";
    this.changed();
  }

  /** Finds another page of matches, with a new budget. */
  more() {
    return this.#run("searching", async (signal) => {
      const wanted = this.found.length + PAGE_SIZE;
      this.#limit = this.bucketBytes + this.query.budget;
      this.#cursors ??= await this.#describe(signal);
      while (this.found.length < wanted && !this.complete) {
        const ranked = this.#ranked();
        const match = ranked[0].waiting.shift();
        if (match) this.found.push(match);
        else if (this.bucketBytes >= this.#limit) return "limited";
        else await this.#advance(ranked.filter((c) => c.waiting.length === 0).slice(0, PARALLEL), signal);
      }
      return "idle";
    });
  }

  /** Returns the matches that were found but are not in order yet, for a search that has stopped early. */
  get unordered() {
    return this.state === "limited" || this.state === "canceled"
      ? this.#ranked()
          .flatMap((c) => c.waiting)
          .slice(0, PAGE_SIZE)
      : [];
  }

  /** Adds new matches at the front until it is canceled. */
  tail() {
    return this.#run("tailing", async (signal) => {
      const cursors = (this.#cursors ??= await this.#describe(signal));
      for (;;) {
        const [started, fresh] = [performance.now(), /** @type {Found[]} */ ([])];
        /** @type {Map<Cursor, number>} where the partitions continue, once this round is shown */
        const ends = new Map();
        for (const latest of await this.#describe(signal)) {
          let known = cursors.find((c) => c.partition === latest.partition);
          if (!known) cursors.push((known = { ...latest, to: latest.from, end: latest.from }));
          if (known.history !== latest.history)
            throw new Error(`Partition ${known.partition} was purged: search again`);
          const step = { ...latest, from: Math.max(known.end, latest.from) };
          if (latest.end <= step.from) continue;
          await this.#step(step, STEP_BYTES, PAGE_SIZE, signal);
          if (step.failed) continue;
          fresh.push(...step.waiting);
          ends.set(known, latest.end);
          this.skipped ||= step.from < step.to;
        }
        ends.forEach((end, cursor) => (cursor.end = end));
        this.#prepend(fresh.sort((a, b) => timeOf(b) - timeOf(a)));
        await new Promise((resolve) => setTimeout(resolve, TAIL_MS + performance.now() - started));
        signal.throwIfAborted();
      }
    });
  }

  /** @param {Found[]} fresh */
  #prepend(fresh) {
    this.found.unshift(...fresh);
    if (this.found.length > TAIL_RECORDS) {
      this.found.length = TAIL_RECORDS; // older pages would no longer connect to the list
      this.#cursors?.forEach((c) => Object.assign(c, { to: c.from, waiting: [] }));
      this.skipped = true;
    }
    if (fresh.length > 0) this.changed();
  }

  /** @param {Search["state"]} state @param {(signal: AbortSignal) => Promise<Search["state"]>} work */
  async #run(state, work) {
    this.#running.abort();
    const { signal } = (this.#running = new AbortController());
    [this.state, this.error] = [state, undefined];
    this.changed();
    const end = await work(signal).catch((error) => /** @type {Error} */ (error));
    if (signal.aborted) return;
    [this.state, this.error] = end instanceof Error ? ["idle", end] : [end, undefined];
    this.changed();
  }

  /** @param {AbortSignal} signal @returns {Promise<Cursor[]>} */
  async #describe(signal) {
    const { topic, partition, from = 0, to = Infinity } = this.query;
    /** @type {TopicDetail} */
    const detail = await api.call("GET", api.topicURL(topic), undefined, signal);
    const chosen = detail.partition_detail.filter((p) => partition === undefined || p.index === partition);
    if (chosen.length === 0) throw new Error(`The topic has no partition ${partition}`);
    for (const p of chosen) {
      if (p.state === "offline") this.failures.set(p.index, p.reason);
    }
    return chosen
      .filter((p) => p.state !== "offline")
      .map((p) => {
        const [first, end] = [Math.max(from, p.log_start), Math.min(to, p.last_stable)];
        return { partition: p.index, history: p.history_gen, from: first, to: Math.max(first, end), end, waiting: [] };
      });
  }

  /** Returns the unfinished partitions, starting with the one that may have the next match. */
  #ranked() {
    const sign = this.query.oldestFirst ? 1 : -1;
    /** @param {Cursor} c */
    const rank = (c) => {
      const at = c.waiting.length > 0 ? timeOf(c.waiting[0]) : c.reached;
      return at === undefined ? -Number.MAX_VALUE : sign * at;
    };
    return (this.#cursors ?? []).filter((c) => c.waiting.length > 0 || c.from < c.to).sort((a, b) => rank(a) - rank(b));
  }

  /** @param {Cursor[]} cursors @param {AbortSignal} signal */
  async #advance(cursors, signal) {
    const partitions = this.#cursors?.length ?? 1;
    // The first round leaves enough of the budget for every partition to have a turn.
    const shares = cursors[0].size === undefined ? partitions : cursors.length;
    const bytes = Math.min(STEP_BYTES, Math.ceil((this.#limit - this.bucketBytes) / shares));
    const count = Math.min(PAGE_SIZE, 2 + Math.ceil((2 * PAGE_SIZE) / partitions));
    await Promise.all(cursors.map((cursor) => this.#step(cursor, bytes, count, signal)));
    this.changed();
  }

  /**
   * @param {Cursor} cursor @param {number} bytes @param {number} count @param {AbortSignal} signal
   * @returns {Promise<void>}
   */
  async #step(cursor, bytes, count, signal) {
    const { partition, history, from, to } = cursor;
    const { topic, filter, oldestFirst } = this.query;
    const request = {
      ...filter,
      from,
      to,
      history_gen: history,
      oldest_first: oldestFirst,
      count,
      max_bytes: bytes,
      base64: true,
      decode: cursor.plain ? undefined : true,
    };
    /** @type {Searched | Error} */
    const step = await api
      .call("POST", `${api.topicURL(topic)}/partitions/${partition}/search`, request, signal)
      .catch((error) => error);
    signal.throwIfAborted();
    if (step instanceof Error && !cursor.plain && step.message.includes('unknown field "decode"')) {
      cursor.plain = true;
      return this.#step(cursor, bytes, count, signal);
    }
    if (step instanceof Error && filter.where && step.cause === 400) throw step; // a mistake, in every partition
    if (step instanceof Error) {
      this.failures.set(partition, step.message);
      [cursor.to, cursor.failed] = [from, true];
      return;
    }
    if (!this.#cursors?.some((c) => c.partition === partition && c.failed)) this.failures.delete(partition);
    const narrowed = filter.since !== undefined || filter.until !== undefined;
    cursor.size ??= narrowed ? step.to - step.from + step.matches.length : to - from;
    [cursor.from, cursor.to] = [step.from, step.to];
    if (step.reached >= 0) cursor.reached = step.reached;
    cursor.waiting.push(...step.matches.map((match) => ({ ...match, partition, history })));
    this.inapplicable += step.unexamined?.inapplicable ?? 0;
    if (step.unexamined?.records)
      (this.unexamined ??= { ...step.unexamined, partition, records: 0 }).records += step.unexamined.records;
    this.bytes += step.bytes;
    this.bucketBytes += step.bucket_bytes;
  }
}

/** @param {Match} match */
const timeOf = (match) => match.record.timestamp ?? -1;
