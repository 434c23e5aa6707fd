// Renders the page. The root element gets `data-drawn="yes"` on success, and `data-error` with the message on an error.

window.addEventListener("error", event => {
  document.documentElement.dataset.error = event.message;
  document.body.prepend(el("p", { id: "broken" }, "This page could not be rendered: " + event.message));
});

function setTheme(dark) {
  document.documentElement.classList.toggle("dark", dark);
  readColours();
  requestDraw();
}

const isDark = location.hash.includes("dark") ? true : location.hash.includes("light") ? false
  : window.matchMedia("(prefers-color-scheme: dark)").matches;
document.documentElement.classList.toggle("dark", isDark);
readColours();
$("theme").addEventListener("click", () => setTheme(!document.documentElement.classList.contains("dark")));
showTools();
showLegend();
if (isRun) {
  showResult();
  showSequence();
  showLikelihood();
  showPlan();
} else {
  showExplanation();
  hideRunParts();
}
listenToTimeline();
listenToTable();
showFailure();
draw();
filterTable();
if (D.result.failed) selectRow(search(filtered, D.result.us, event => event.us));
document.documentElement.dataset.range = `${Math.floor(state.from)} ${Math.ceil(state.to)}`;
document.documentElement.dataset.drawn = "yes";
