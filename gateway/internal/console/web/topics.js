// The frame around the tabs of one topic.

import * as api from "./api.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { groupsTab } from "./groups.js";
import { policyTab } from "./policies.js";
import { topicRate } from "./rates.js";
import { recordsTab } from "./records.js";
import { href, param } from "./route.js";
import { settingsTab } from "./settings.js";
import { switchTab } from "./switch.js";
import { tierMapTab } from "./tiermap.js";
import { deleteTopic, produce } from "./topic-actions.js";
import { storageBadges } from "./topic-list.js";
import { badge, heading } from "./widgets.js";

const TABS = [
  { name: "", title: "Tier map", view: tierMapTab },
  { name: "records", title: "Records", view: recordsTab },
  { name: "groups", title: "Consumers", view: groupsTab },
  { name: "switch", title: "Switch", view: switchTab },
  { name: "policy", title: "Policy", view: policyTab },
  { name: "settings", title: "Settings", view: settingsTab },
];

export async function topicPage() {
  const { topics } = await api.required(api.topics());
  const topic = topics.find(({ name }) => name === param("topic"));
  if (!topic) throw new Error(`The topic "${param("topic")}" does not exist`);
  const active = TABS.find(({ name }) => name === param("tab")) ?? TABS[0];
  const links = TABS.map((tab) =>
    h(
      "a",
      { href: href("topic", { topic: topic.name, tab: tab.name }), "aria-current": tab === active && "page" },
      tab.title,
    ),
  );
  const sized = api.deferred(api.topicsWithSizes());
  const rate = topicRate((!(sized instanceof Error) && sized?.topics.find(({ id }) => id === topic.id)) || topic);
  return [
    heading(
      topic.name,
      storageBadges(topic),
      topic.cleanup?.policy.includes("compact") && badge("compacted"),
      h("span.muted", {}, format.count(topic.partitions, "partition")),
      rate !== undefined && h("span.muted", {}, format.rate(rate).replace("/", " records/")),
      h(
        "div.row.end",
        {},
        action("Produce", () => produce(topic), "data"),
        action("Delete topic", () => deleteTopic(topic)),
      ),
    ),
    h("nav.tabs", { "aria-label": "Topic" }, links),
    await active.view(topic),
  ];
}
