// Running programs on the machine through Cockpit's bridge.

const PROBLEMS = {
  "access-denied": "This needs administrative access",
  "not-found": "The program is not installed",
  cancelled: "The command was cancelled",
  disconnected: "The connection to the machine was lost",
  terminated: "The connection to the machine was lost",
};

/** An error to show to the user: what failed, and what to do about it. */
export class Failure extends Error {
  constructor(message, hint = null) {
    super(message);
    this.hint = hint;
  }
}

const superuser = cockpit.dbus(null, { bus: "internal" }).proxy("cockpit.Superuser", "/superuser");

/** Return whether the session has administrative access. */
export function isAdmin() {
  return Boolean(superuser.valid) && !["none", "init"].includes(superuser.Current);
}

/** Call `listener` once it is known whether there is administrative access, and on each change. */
export function watchAdmin(listener) {
  let last = null;
  const check = () => {
    if (superuser.Current !== "init" && last !== isAdmin()) listener((last = isAdmin()));
  };
  superuser.wait(() => {
    superuser.addEventListener("changed", check);
    check();
  });
}

/**
 * Run a program and return its output. It runs as root if the session has administrative access;
 * with `admin`, it does not run otherwise. `input` is its standard input. Throws a Failure.
 */
export async function run(argv, { admin = false, input = "" } = {}) {
  const process = spawn(argv, admin);
  process.input(input);
  try {
    return await process;
  } catch (error) {
    throw failure(argv, error);
  }
}

/** Like `run`, for a program that prints JSON. */
export async function runJson(argv, options) {
  return JSON.parse(await run(argv, options));
}

/** Pass each line of a program's output to `onLine`. Return the promise `done` and `stop`. */
export function stream(argv, onLine, { admin = false } = {}) {
  const process = spawn(argv, admin);
  let rest = "";
  process.stream((text) => {
    const lines = (rest + text).split("\n");
    rest = lines.pop();
    lines.forEach((line) => onLine(line));
  });
  const done = Promise.resolve(process).then(
    () => {
      if (rest) onLine(rest);
    },
    (error) => {
      if (error.problem !== "cancelled") throw failure(argv, error);
    },
  );
  return { done, stop: () => process.close("cancelled") };
}

function spawn(argv, admin) {
  return cockpit.spawn(argv, { superuser: admin ? "require" : "try", err: "message" });
}

/** Convert the "error:" and "hint:" lines of a failed program to a Failure. */
function failure(argv, error) {
  if (error.problem) return new Failure(`${PROBLEMS[error.problem] ?? error.message} (${argv[0]})`);
  const [text, hint] = error.message.trim().split(/^hint: /m);
  const message = text
    .split(/^error: /im)
    .at(-1)
    .trim();
  return new Failure(message || `${argv[0]} failed`, hint?.trim());
}
