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

/** @typedef {{method?: string, body?: Blob | object, signal?: AbortSignal}} Options */

/** @param {string} url @param {Options} options @returns {Result<unknown>} */
async function request(url, { method = "GET", body, signal }) {
  try {
    const json = body && !(body instanceof Blob);
    const headers = new Headers(json ? { "Content-Type": "application/json" } : {});
    if (token.get()) headers.set("Authorization", `Bearer ${token.get()}`);
    const response = await fetch(url, { method, headers, body: json ? JSON.stringify(body) : body, signal });
    const type = response.headers.get("Content-Type");
    if (type === "application/problem+json")
      return new Error((await response.json()).detail, { cause: response.status });
    // A node that is not ready returns its regular health document with status 503.
    if (type === "application/json" && (response.ok || url === "readyz")) return await response.json();
    return response.ok ? await response.text() : new Error(`The request failed with HTTP status ${response.status}`);
  } catch (error) {
    return new Error(`The node is unreachable: ${error instanceof Error ? error.message : error}`);
  }
}

/**
 * Sends a request without a cache or a timeout, and throws if it fails.
 * @template V @param {string} method @param {string} url @param {Options["body"]} [body] @param {AbortSignal} [signal]
 */
export const call = (method, url, body, signal) =>
  required(/** @type {Result<V>} */ (request(url, { method, body, signal })));

/** Remembers responses, so that sorting, filtering and selecting need no requests. */
class Cache {
  /** @type {Map<string, {version: string, response: Result<unknown>}>} */
  #responses = new Map();
  /** @type {Map<string, unknown>} */
  #lastSettled = new Map();

  /** Another version replaces the response. @template V @param {string} url @returns {Result<V>} */
  load(url, version = "") {
    if (this.#responses.get(url)?.version !== version)
      this.#responses.set(url, { version, response: request(url, { signal: AbortSignal.timeout(TIMEOUT_MS) }) });
    return /** @type {Result<V>} */ (this.#responses.get(url)?.response);
  }

  /**
   * Like load, but while a version is slow, it returns the last response that has arrived, if there is one.
   * @template V @param {string} url @param {string} version @returns {Promise<V | Error | undefined>}
   */
  async loadOrLast(url, version) {
    const [response, last] = [this.load(url, version), this.#lastSettled];
    response.then((value) => last.set(url, value));
    return /** @type {V | Error | undefined} */ ((await optional(response)) ?? last.get(url));
  }

  clear() {
    this.#responses.clear();
    this.#lastSettled = new Map(); // requests in flight write to the old map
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
export const topicURL = (topic) => `v1/topics/${encodeURIComponent(topic)}`;

/**
 * A browser rewrites names such as ".." in a path, so these names go into the query.
 * @param {"group" | "transaction"} kind @param {string} name
 */
export const namedURL = (kind, name, rest = "") => `v1/${kind}s/-${rest}?${new URLSearchParams({ [kind]: name })}`;

/** @type {() => Result<T.Identity>} */
export const identity = () => live.load("v1/identity");
/** @type {() => Result<T.Health>} */
export const health = () => live.load("readyz");
/** @type {() => Result<T.Status>} */
export const status = () => live.load("v1/status");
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
/** @type {(topic: string, params: Params) => Result<T.ConsumerList>} */
export const consumers = (topic, params) => live.load(`${topicURL(topic)}/consumers${query(params)}`);
/** @type {(topic: string, partition: number, range: Params) => Result<T.TierMap>} */
export const tierMap = (topic, partition, range) =>
  live.load(`${topicURL(topic)}/partitions/${partition}/map${query(range)}`);
/** @type {(topic: string, partition: number, policy: Params) => Result<T.ProposalList>} */
export const dryRun = (topic, partition, policy) =>
  onDemand.load(`${topicURL(topic)}/partitions/${partition}/policy${query(policy)}`);
/** @type {(topic: string) => Result<T.Erases>} */
export const erases = (topic) => live.load(`${topicURL(topic)}/erase`);
/** @type {() => Result<T.EraseReceipts>} */
export const receipts = () => live.load("v1/erase");
/** @type {() => Result<string>} */
export const metrics = () => live.load("metrics");
/** @type {() => Result<T.Users>} */
export const users = () => live.load("v1/users");
/** @type {() => Result<T.ACLStatus>} */
export const acls = () => live.load("v1/acls");
/** @type {() => Result<T.Transactions>} */
export const transactions = () => live.load("v1/transactions");
/** @type {() => Result<T.Groups>} */
export const groups = () => live.load("v1/groups?lag=true");
/** @type {() => Result<T.Groups>} */
export const groupsWithoutLag = () => live.load("v1/groups");
/** @type {(id: string) => Result<T.GroupDetail>} */
export const group = (id) => live.load(namedURL("group", id));
/** @type {() => Result<T.PolicyList>} */
export const policies = () => onDemand.load("v1/policies");
/** @type {() => Result<T.DataSetList>} */
export const dataSets = () => onDemand.load("v1/datasets");
/** @type {(topic: string) => Result<T.DecisionList>} */
export const journal = (topic) => onDemand.load(`v1/policies/journal${query({ topic, limit: 100 })}`);
/** @type {() => Result<T.Trash>} */
export const trash = () => onDemand.load("v1/trash");
/** @type {(topic: string, version: string) => Result<T.Trash | undefined>} */
export const topicTrash = (topic, version) => onDemand.loadOrLast(`v1/trash${query({ topic })}`, version);
/** @type {() => Result<T.TopicRestores>} */
export const restores = () => live.load("v1/trash/restores");
/** Lists the trash without a cache. @param {string} topic empty for all topics */
export const currentTrash = (topic, signal = AbortSignal.timeout(TIMEOUT_MS)) =>
  /** @type {Result<T.Trash>} */ (request(`v1/trash${query({ topic })}`, { signal }));
