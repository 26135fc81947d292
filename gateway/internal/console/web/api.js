// The admin API client. URLs are relative, so a reverse proxy can serve the console under a prefix.

import { query } from "./route.js";

/** @import * as T from "./types.js" */
/** @import { Params } from "./route.js" */
/** @template V @typedef {Promise<V | Error>} Result */

const TOKEN_KEY = "strandline.token";
const TIMEOUT_MS = 30_000;
const OPTIONAL_WAIT_MS = 2000;

/** The token lasts as long as the tab. It is not a cookie, so other sites cannot cause its use. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN_KEY) ?? "",
  /** @param {string} value */
  set: (value) => sessionStorage.setItem(TOKEN_KEY, value),
};

/** @param {string} url @param {string} [body] @returns {Result<unknown>} */
async function request(url, body) {
  try {
    const headers = new Headers(body ? { "Content-Type": "application/json" } : {});
    if (token.get()) headers.set("Authorization", `Bearer ${token.get()}`);
    const response = await fetch(url, {
      method: body ? "POST" : "GET",
      headers,
      body,
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    const type = response.headers.get("Content-Type");
    if (type === "application/problem+json") return new Error((await response.json()).detail);
    // A node that is not ready returns its regular health document with status 503.
    if (response.ok || (url === "readyz" && type === "application/json")) return await response.json();
    return new Error(`The request failed with HTTP status ${response.status}`);
  } catch (error) {
    return new Error(`The node is unreachable: ${error instanceof Error ? error.message : error}`);
  }
}

/** Remembers responses, so that sorting, filtering and selecting need no requests. */
class Cache {
  /** @type {Map<string, Result<unknown>>} */
  #responses = new Map();

  /** @template V @param {string} url @param {string} [body] @returns {Result<V>} */
  load(url, body) {
    const key = `${url} ${body}`;
    if (!this.#responses.has(key)) this.#responses.set(key, request(url, body));
    return /** @type {Result<V>} */ (this.#responses.get(key));
  }

  clear() {
    this.#responses.clear();
  }
}

/** Responses that every automatic refresh replaces. */
export const live = new Cache();
/** Responses that only the user reloads, because they read the bucket, run a policy or scan all metadata. */
export const onDemand = new Cache();

/** Throws if a request that the whole page depends on fails. @template V @param {Result<V>} result */
export async function required(result) {
  const value = await result;
  if (value instanceof Error) throw value;
  return value;
}

/** @type {WeakMap<Promise<unknown>, unknown>} */
const settled = new WeakMap();

/**
 * Returns undefined while a slow request is in flight, and renders the page again when it ends.
 * @template V @param {Result<V>} result
 */
export function deferred(result) {
  if (!settled.has(result)) {
    settled.set(result, undefined);
    result.then((value) => {
      settled.set(result, value);
      dispatchEvent(new Event("console:loaded"));
    });
  }
  return /** @type {V | Error | undefined} */ (settled.get(result));
}

/** Like deferred, but first waits briefly for the response. @template V @param {Result<V>} result */
export async function optional(result) {
  /** @type {Promise<undefined>} */
  const timeout = new Promise((resolve) => setTimeout(resolve, OPTIONAL_WAIT_MS));
  return (await Promise.race([result, timeout])) ?? deferred(result);
}

/** @param {string} topic */
const topicURL = (topic) => `v1/topics/${encodeURIComponent(topic)}`;

/** @type {() => Result<T.Identity>} */
export const identity = () => live.load("v1/identity");
/** @type {() => Result<T.Health>} */
export const health = () => live.load("readyz");
/** @type {() => Result<T.Cluster>} */
export const cluster = () => live.load("v1/cluster");
/** @type {() => Result<T.Cost>} */
export const cost = () => onDemand.load("v1/cost");
/** @type {() => Result<T.Topics>} */
export const topics = () => live.load("v1/topics");
/** @type {() => Result<T.Topics>} */
export const topicsWithSizes = () => live.load("v1/topics?sizes=true");
/** @type {(topic: string) => Result<T.Configs>} */
export const configs = (topic) => live.load(`${topicURL(topic)}/configs`);
/** @type {(topic: string) => Result<T.SwitchStatus>} */
export const switchStatus = (topic) => live.load(`${topicURL(topic)}/switch`);
/** @type {(topic: string) => Result<T.TopicPolicy>} */
export const topicPolicy = (topic) => live.load(`${topicURL(topic)}/policy`);
/** @type {(topic: string, partitions: Params) => Result<T.ConsumerList>} */
export const consumers = (topic, partitions) => live.load(`${topicURL(topic)}/consumers${query(partitions)}`);
/** @type {(topic: string, partition: number, range: Params) => Result<T.TierMap>} */
export const tierMap = (topic, partition, range) =>
  live.load(`${topicURL(topic)}/partitions/${partition}/map${query(range)}`);
/** @type {(topic: string, partition: number, policy: Params) => Result<T.ProposalList>} */
export const dryRun = (topic, partition, policy) =>
  onDemand.load(`${topicURL(topic)}/partitions/${partition}/policy${query(policy)}`);
/** @type {(topic: string, partition: number, options: object) => Result<T.Polled>} */
export const poll = (topic, partition, options) =>
  onDemand.load(`${topicURL(topic)}/partitions/${partition}/poll`, JSON.stringify(options));
/** @type {() => Result<T.Groups>} */
export const groups = () => live.load("v1/groups?lag=true");
/** @type {(id: string) => Result<T.GroupDetail>} */
export const group = (id) => live.load(`v1/groups/${encodeURIComponent(id)}`);
/** @type {() => Result<T.PolicyList>} */
export const policies = () => onDemand.load("v1/policies");
/** @type {(topic: string) => Result<T.DecisionList>} */
export const journal = (topic) => onDemand.load(`v1/policies/journal${query({ topic, limit: 100 })}`);
