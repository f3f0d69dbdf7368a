// Follows the light or dark style that the user chose in Cockpit's session menu.
// This is a classic script, so that it runs before the page is first painted.

{
  const system = matchMedia("(prefers-color-scheme: dark)");
  const apply = () => {
    const style = localStorage.getItem("shell:style") ?? "auto";
    const dark = style === "dark" || (style === "auto" && system.matches);
    document.documentElement.classList.toggle("pf-v6-theme-dark", dark);
  };
  system.addEventListener("change", apply);
  addEventListener("storage", apply);
  apply();
}
