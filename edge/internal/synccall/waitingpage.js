// At an address with a fragment, the Refresh header only scrolls. The reload comes after that, which would cancel it.
if (location.href.includes("#")) {
  addEventListener("load", () => setTimeout(() => location.reload(), 1200));
}

const elapsed = document.getElementById("slimfaas-elapsed");
if (elapsed) {
  // The time and the spinner continue across reloads.
  const [first, last] = JSON.parse(sessionStorage.getItem(elapsed.id)) ?? [];
  const start = Date.now() - last < 3000 ? first : performance.timeOrigin;
  document.body.style.setProperty("--phase", `${start - Date.now()}ms`);
  const update = () => {
    sessionStorage.setItem(elapsed.id, JSON.stringify([start, Date.now()]));
    elapsed.textContent = `${Math.round((Date.now() - start) / 1000)} s elapsed.`;
  };
  update();
  setInterval(update, 250);
}
