// A mock of the parts of cockpit.js that the pages use. The test's web server plays the machine.

{
  const events = new EventTarget();
  const superuser = Object.assign(new EventTarget(), {
    valid: true,
    Current: location.search === "?limited" ? "none" : "sudo",
    wait: (ready) => setTimeout(ready),
  });
  window.mock = { channel: Object.assign(new EventTarget(), { close() {} }) };
  window.cockpit = {
    addEventListener: (...all) => events.addEventListener(...all),
    channel: () => mock.channel,
    dbus: () => ({ proxy: () => superuser }),
    file: () => ({ watch: (listener) => (mock.fileChanged = listener)(null) }),
    location: {
      get path() {
        return location.hash.split("/").slice(1);
      },
      go: (path) => (location.hash = path),
    },
    spawn(argv) {
      const result = fetch("/spawn", { method: "POST", body: JSON.stringify(argv) })
        .then((response) => response.json())
        .then(({ output, error }) => (error ? Promise.reject({ message: error }) : output));
      return Object.assign(result, { input() {} });
    },
    transport: { control: (_, { page_status }) => (mock.pageStatus = page_status) },
  };
  mock.setAdmin = (allowed) => {
    superuser.Current = allowed ? "sudo" : "none";
    superuser.dispatchEvent(new Event("changed"));
  };
  mock.refresh = () => events.dispatchEvent(new Event("visibilitychange"));
  addEventListener("hashchange", () => events.dispatchEvent(new Event("locationchanged")));
}
