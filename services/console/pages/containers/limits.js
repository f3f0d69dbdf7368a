// The dialog that changes the memory and CPU limits of a service or a container.

import { alert, bytes, checkbox, dialog, field, h, notify, runJson } from "../common/kit.js";

export const BACKEND = ["/usr/lib/strake/console", "containers"];

export async function editLimits(row) {
  const limits = (...options) =>
    runJson([...BACKEND, "limits", ...options, "--", row.key], { admin: true });
  const stored = await limits();
  const old = { memory: size(stored.memory), cpus: String(stored.cpus ?? "") };
  const { memory: used, slice, slice_memory: shared } = row.usage ?? {};
  const memoryHelp = [
    "For example 256M or 1.5G. ",
    used != null && `It uses ${bytes(used)} now. `,
    slice && `All containers in ${slice} share ${bytes(shared)}.`,
  ];
  await dialog({
    title: `Limits of ${row.name}`,
    body: [
      row.lasting
        ? h("p", {}, "The limits apply at once, and last across restarts and reboots.")
        : alert("warning", "This container is removed when it stops, and its limits with it."),
      field("memory", "Memory", { value: old.memory, placeholder: "No limit", help: memoryHelp }),
      field("cpus", "CPUs", {
        value: old.cpus,
        placeholder: "No limit",
        inputmode: "decimal",
        help: "For example 0.5 for half of one CPU.",
      }),
      used != null &&
        checkbox("force", "Allow a limit below the current use", {
          help: "The kernel then kills processes in the container, and their unsaved work is lost.",
        }),
    ],
    submit: async (values) => {
      const changed = Object.keys(old).filter((name) => values[name] !== old[name]);
      if (changed.length === 0) return;
      const options = changed.map((name) => `--${name}=${values[name]}`);
      const { warnings } = await limits(...options, ...(values.force ? ["--force"] : []));
      notify(
        warnings.length ? "warning" : "success",
        `Saved the limits of ${row.name}`,
        ...warnings,
      );
    },
  });
}

function size(limit) {
  if (limit === null) return "";
  return limit % 2 ** 30 ? `${Math.round(limit / 2 ** 20)}M` : `${limit / 2 ** 30}G`;
}
