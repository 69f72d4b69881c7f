// Runs before anything is painted, so that the page never shows the other theme first.
(() => {
  let theme = null;
  try { theme = localStorage.getItem("atoll-theme"); } catch { /* storage may be shut */ }
  if (theme === "light" || theme === "dark") document.documentElement.dataset.theme = theme;
  // A file that did not come, over a line that broke in that moment, would leave an empty page for ever.
  addEventListener("error", (e) => {
    if (e.target instanceof HTMLScriptElement || e.target instanceof HTMLLinkElement) setTimeout(() => location.reload(), 1500);
  }, true);
})();
