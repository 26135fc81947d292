// Creates topics with records in every tier. Segment i of a partition is (days - i) days old.

import { until } from "./server.js";

export const DAY_MS = 86_400_000;

/** The segments of "orders" at which the second epoch, the local log, the seal and the WAL begin. */
const [RESTART, EVICTED, SEAL, DAYS] = [4, 8, 10, 14];

/** size(partition, segment) returns the number of records in a segment. */
export async function seed(server, partitions, size) {
  const each = (topic, action) =>
    Promise.all(Array.from({ length: partitions }, (_, p) => action(`topics/${topic}/partitions/${p}`, p)));
  const write = (topic, from, to) =>
    each(topic, async (url, p) => {
      for (let i = from; i < to; i++) {
        const timestamp = Date.now() - (DAYS - i) * DAY_MS;
        const records = Array.from({ length: size(p, i) }, (_, n) => order(i * 10_000 + n, timestamp));
        await server.call(`${url}/produce`, { records });
        await until(async () => (await server.call(`${url}/segments`)).segments.every(({ tier }) => tier !== "wal"));
        if (i === DAYS) continue;
        await server.call(`${url}/roll`, {});
        await server.call(`${url}/copy`, { wait: true });
      }
    });

  await server.call("topics", {
    name: "orders",
    partitions,
    // A background merge would move the segments' boundaries during a slow run.
    configs: { "retention.ms": `${30 * DAY_MS}`, "local.retention.ms": `${6.5 * DAY_MS}`, "strandline.merge": "never" },
  });
  await write("orders", 0, RESTART);
  await server.stop("SIGTERM");
  await server.start();
  await write("orders", RESTART, SEAL);
  await server.call("topics/orders/switch", { action: "start" });
  await until(async () => (await server.call("topics/orders/switch")).done);
  await write("orders", SEAL, DAYS + 1);

  await server.call("topics", {
    name: "payments",
    partitions,
    configs: { "strandline.retention.policy": "tiered-age" },
  });
  await write("payments", DAYS - 3, DAYS + 1);
  await each("payments", (url) => server.call(`${url}/retain`, { wait: true }));
  await until(async () => (await server.call("policies/journal")).decisions.length > 0);

  await each("orders", async (url, p) => {
    await server.call(`${url}/retain`, { wait: true });
    await until(async () => {
      const map = await server.call(`${url}/map`);
      return map.spans[EVICTED - 1].tier === "remote" && map.wal_start === map.log_end - size(p, DAYS);
    });
    const { end, history_gen } = await server.call(`${url}/progress?group=billing`);
    await server.call(`${url}/progress?group=billing`, { offset: end - 1, history_gen });
    await server.call(`${url}/progress?group=warehouse`, { offset: Math.round(end * (0.4 + 0.07 * p)), history_gen });
  });
}

function order(id, timestamp) {
  const value = JSON.stringify({
    order: id,
    status: "paid",
    items: 1 + (id % 5),
    cents: (id * 7919) % 20_000,
    currency: "EUR",
  });
  return { timestamp, key: `customer-${id % 97}`, value, headers: [{ key: "source", value: "checkout" }] };
}
