// The Storage page: the disks, and what fills STATE.

import { page, runJson } from "../common/kit.js";
import { disksCard } from "./disks.js";
import { BACKEND, measureOnce, stateCard } from "./state.js";

async function load() {
  measureOnce();
  const [listing, state] = await Promise.all([
    runJson(["strakectl", "disk", "list", "--json"]),
    runJson([...BACKEND, "state"]),
  ]);
  return { listing, state };
}

const view = ({ listing, state }) => [disksCard(listing), stateCard(state)];

page({ title: "Storage", load, view, interval: 10000 });
