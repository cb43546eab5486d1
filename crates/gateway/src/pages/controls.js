// Makes the copy buttons and the box that selects all rows work. The style sheet hides both
// until this script runs, so a browser without JavaScript shows no dead controls.

document.documentElement.classList.add("with-script");

document.addEventListener("click", async ({ target }) => {
  const button = target.closest("[data-copy]");
  if (!button) return;
  const tone = await navigator.clipboard.writeText(button.dataset.copy).then(
    () => "good",
    () => "bad",
  );
  document.getElementById("spoken").textContent = tone === "good" ? "Copied." : "The browser refused to copy.";
  button.classList.add(tone);
  setTimeout(() => button.classList.remove(tone), 1000);
});

document.addEventListener("change", ({ target }) => {
  const all = document.getElementById("all");
  const boxes = [...document.querySelectorAll(".pick input")];
  if (target === all) for (const box of boxes) box.checked = all.checked;
  else if (all) all.checked = boxes.every((box) => box.checked);
});
