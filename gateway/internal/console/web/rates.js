// Throughput, as the growth of a counter between two refreshes.

import * as api from "./api.js";

/** @import { Topic } from "./types.js" */

/** Samples that are closer give a noisy rate, and those further apart an outdated one. */
const [MIN_INTERVAL_MS, MAX_INTERVAL_MS] = [2000, 120_000];

/** @type {Map<string, {at: number, value: number, source: unknown, rate?: number}>} */
const samples = new Map();

/**
 * Returns the last known growth per second.
 * @param {string} key @param {number} value NaN if it is unknown
 * @param {unknown} source the response, which a page may render many times
 */
function rateOf(key, value, source) {
  const [last, at] = [samples.get(key), performance.now()];
  const elapsed = at - (last?.at ?? -Infinity);
  if (Number.isNaN(value) || source === last?.source || elapsed < MIN_INTERVAL_MS) {
    return elapsed < MAX_INTERVAL_MS ? last?.rate : undefined;
  }
  const comparable = last && elapsed < MAX_INTERVAL_MS && value >= last.value;
  const rate = comparable ? (1000 * (value - last.value)) / elapsed : undefined;
  samples.set(key, { at, value, source, rate });
  return rate;
}

/** Returns the records per second that a topic receives. @param {Topic} topic */
export const topicRate = ({ id, size }) =>
  rateOf(id, size && size.unavailable_partitions === 0 ? size.end_offsets : NaN, size);

/** Returns the bytes per second of this node's Kafka connections. */
export function nodeTraffic() {
  const response = api.metrics();
  const page = api.deferred(response);
  /** @param {string} direction */
  const rate = (direction) => {
    const line = new RegExp(`^strandline_network_${direction}_bytes_total (\\S+)$`, "m");
    return rateOf(direction, typeof page === "string" ? Number(line.exec(page)?.[1]) : NaN, response);
  };
  return { received: rate("received"), sent: rate("sent") };
}
