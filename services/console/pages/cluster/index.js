// The Cluster page: fleet's units and machines, etcd's members, and its keys.

import { currentTab, page, tabs } from "../common/kit.js";
import { loadFleet, machinesView, unitsView } from "./fleet.js";
import { keysView, loadKeys, stopWatching } from "./keys.js";
import { loadMembers, membersView } from "./members.js";

const TABS = {
  units: { title: "Units", load: loadFleet, view: unitsView },
  machines: { title: "Machines", load: loadFleet, view: machinesView },
  etcd: { title: "etcd", load: loadMembers, view: membersView },
  keys: { title: "Keys", load: loadKeys, view: keysView },
};
const TITLES = Object.fromEntries(Object.entries(TABS).map(([name, { title }]) => [name, title]));

// Each tab keeps its own data and shows its own failures: etcd may run without fleet.
async function load() {
  if (currentTab(TITLES) !== "keys") stopWatching();
  await TABS[currentTab(TITLES)].load();
  return true;
}

cockpit.addEventListener("visibilitychange", () => cockpit.hidden && stopWatching());
page({ title: "Cluster", load, view: () => [tabs(TITLES), TABS[currentTab(TITLES)].view()] });
